# The same three machines as in the Vagrantfile, and the application on them, for `isopod infra apply`.
resource "isopod_machine" "node" {
  count          = 3
  name           = "node${count.index + 1}"
  box            = "host.box"
  address        = "192.168.56.1${count.index + 1}"
  ports          = ["${16443 + count.index}:6443", "${8081 + count.index}:30080"]
  cluster_server = "192.168.56.11"
}

resource "isopod_manifest" "app" {
  for_each = {
    for text in split("\n---\n", file("app/web.yaml")) : yamldecode(text).kind => text
  }
  manifest   = each.value
  kubeconfig = isopod_machine.node[0].kubeconfig
}

output "kubeconfig" {
  value = isopod_machine.node[0].kubeconfig
}
