# A web server with a network and a volume of its own. The provider is built in, so there is
# nothing to download and no need for `init`.

variable "image" {
  description = "An image that has BusyBox's sh and httpd."
  default     = "busybox"
}

variable "greeting" {
  default = "Hello from isopod infra"
}

variable "port" {
  type    = number
  default = 8080
}

resource "isopod_image" "base" {
  name = var.image
}

resource "isopod_network" "site" {
  name = "infra-site"
}

resource "isopod_volume" "pages" {
  name = "infra-pages"
}

resource "isopod_container" "web" {
  name    = "infra-web"
  image   = isopod_image.base.id
  network = isopod_network.site.name
  volumes = ["${isopod_volume.pages.name}:/www"]
  ports   = ["127.0.0.1:${var.port}:80"]
  env     = { GREETING = var.greeting }
  command = ["sh", "-c", "trap exit TERM; echo \"$GREETING\" >/www/index.html; httpd -f -h /www & wait"]
}

output "url" {
  value = "http://127.0.0.1:${var.port}/"
}
