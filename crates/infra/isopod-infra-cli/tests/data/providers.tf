terraform {
  required_providers {
    time = { source = "hashicorp/time", version = ">= 0.11" }
  }
}

resource "random_pet" "name" {
  keepers = { version = 1 }
}

resource "random_password" "secret" {
  length = 12
}

ephemeral "random_password" "once" {
  length = 8
}

resource "null_resource" "trigger" {
  count    = 2
  triggers = { name = random_pet.name.id }
}

resource "time_static" "created" {}

resource "tls_private_key" "key" {
  algorithm = "ED25519"
}

resource "tls_self_signed_cert" "certificate" {
  private_key_pem       = tls_private_key.key.private_key_pem
  validity_period_hours = 24
  allowed_uses          = ["server_auth"]

  dynamic "subject" {
    for_each = [random_pet.name.id]
    content {
      common_name = subject.value
    }
  }
}

data "external" "echo" {
  program = ["cat"]
  query   = { name = random_pet.name.id }
}

data "archive_file" "bundle" {
  type        = "zip"
  output_path = "out/bundle.zip"

  source {
    filename = "name"
    content  = data.external.echo.result.name
  }
}

resource "local_file" "file" {
  filename = "out/file.txt"
  content  = "${data.archive_file.bundle.output_sha}\n${provider::time::rfc3339_parse(time_static.created.rfc3339).year}\n"
}

output "password" {
  value     = random_password.secret.result
  sensitive = true
}
