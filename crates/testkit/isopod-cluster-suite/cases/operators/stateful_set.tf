variable "namespace" {}

variable "replicas" {
  default = 1
}

resource "kubernetes_service_v1" "db" {
  metadata {
    name      = "db"
    namespace = var.namespace
  }
  spec {
    cluster_ip = "None"
    selector   = { app = "db" }
  }
}

resource "kubernetes_stateful_set_v1" "db" {
  metadata {
    name      = "db"
    namespace = var.namespace
  }
  spec {
    service_name = kubernetes_service_v1.db.metadata[0].name
    replicas     = var.replicas
    selector {
      match_labels = { app = "db" }
    }
    template {
      metadata {
        labels = { app = "db" }
      }
      spec {
        container {
          name  = "db"
          image = "bb:latest"

          image_pull_policy = "Never"
          resources {
            requests = { cpu = "0.01", memory = "16Mi" }
          }
          volume_mount {
            name       = "data"
            mount_path = "/data"
          }
        }
      }
    }
    volume_claim_template {
      metadata {
        name = "data"
      }
      spec {
        access_modes = ["ReadWriteOnce"]
        resources {
          requests = { storage = "1024Mi" }
        }
      }
    }
  }
}
