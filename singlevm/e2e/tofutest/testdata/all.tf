# Every resource and data source, with defaults spelled out and values that the controller rewrites.
variable "secret" { ephemeral = true }
provider "ciao" { timeout = "3m" }

resource "ciao_tenant" "x" {
  name = "red"
  subnet_bits = 24
  quotas = { instances = 20, volumes = "unlimited" }
}
resource "ciao_volume" "x" {
  tenant = ciao_tenant.x.name
  name = "x"
  size_mib = 8
  backup = true
}
resource "ciao_secret" "x" {
  tenant = ciao_tenant.x.id
  name = "x"
  value_wo = var.secret
}
resource "ciao_repository" "x" {
  tenant = ciao_tenant.x.id
  name = "x"
  address = "s3:https://127.0.0.1:1/bucket/red/"
  password_wo = join("", ["CAN", "ARY-password"])
  credentials_wo = { access_key_id = "id", secret_access_key = var.secret }
  keep = { last = 3, daily = 0 }
}
resource "ciao_ssh_key" "x" {
  tenant = ciao_tenant.x.id
  name = "x"
  key = "ssh-ed25519  AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl me\n"
}
resource "ciao_domain" "x" {
  tenant = ciao_tenant.x.id
  name = "Bücher.Localhost."
}
resource "ciao_security_group" "x" {
  tenant = ciao_tenant.x.id
  name = "x"
  inbound = [{ from = "10.1.2.3", port = 80 }, { from = "subnet", port = "90-90", protocol = "tcp" }]
  no_outbound = true
}
resource "ciao_image" "x" {
  tenant = ciao_tenant.x.id
  name = "x"
  source = "image.tar"
}
resource "ciao_workload" "x" {
  tenant = ciao_tenant.x.id
  name = "x"
  kind = "container"
  image = "busybox"
  command = []
  privileged = false
  stop_grace = "90s"
  requirements = { vcpus = 0.1 }
}
resource "ciao_instance" "x" {
  tenant = ciao_tenant.x.id
  name = "x"
  workload_id = ciao_workload.x.id
  environment = { A = "1" }
  labels = { old = "1" }
  memory_mib = 48
  security_groups = [ciao_security_group.x.name]
  volumes = [{ volume = ciao_volume.x.name, target = "/data" }]
  stopped = false
}
resource "ciao_service" "x" {
  tenant = ciao_tenant.x.id
  name = "web"
  replicas = 1
  labels = {}
  update = { stable = "0ms", deadline = "300s" }
  routes = [{ host = ciao_domain.x.name, path = "/a/", allow = ["10.0.0.1"], headers = { x-a = "" } }]
  workload = {
    kind = "container"
    image = ciao_image.x.id
    user = "program"
    secrets = [ciao_secret.x.name]
    security_groups = [ciao_security_group.x.name]
    ports = [{ port = 80, protocol = "tcp" }]
    health = { port = 80, interval = "1000ms" }
    environment = { EMPTY = "", UNSET = null }
  }
}
resource "ciao_job" "x" {
  tenant = ciao_tenant.x.id
  name = "nightly"
  schedule = "@yearly"
  timeout = "60m"
  replicas = 1
  workload = { kind = "container", image = "busybox", ulimits = { core = { soft = 0, hard = 0 } } }
}
resource "ciao_external_ip" "x" {
  tenant = ciao_tenant.x.id
  target_id = ciao_instance.x.id
}
data "ciao_image" "x" {
  tenant = ciao_tenant.x.id
  name = ciao_image.x.name
}
data "ciao_workload" "x" {
  tenant = ciao_tenant.x.id
  name = ciao_workload.x.name
}
data "ciao_ingress" "x" {}
output "read" { value = "${data.ciao_image.x.format} ${data.ciao_workload.x.stop_grace} ${data.ciao_ingress.x.enabled}" }
