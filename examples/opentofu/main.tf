# A tenant with a VM, PostgreSQL on a volume with nightly backups, and an application with HTTPS.
# It needs an operator's login and an enabled ingress. Give values to the variables in variables.tf,
# and run `tofu init` and `tofu apply`. See docs/use/opentofu.md.

terraform {
  required_version = ">= 1.11"
  required_providers {
    ciao = { source = "ciao.localhost/ciaocloud/ciao" }
  }
}

provider "ciao" {
  admin = true
}

resource "ciao_tenant" "shop" {
  name   = "shop"
  quotas = { instances = 10, memory_mib = 8192 }
}

resource "ciao_repository" "offsite" {
  tenant         = ciao_tenant.shop.id
  name           = "offsite"
  address        = var.backup_address
  ca             = var.backup_ca
  credentials_wo = var.backup_credentials
  password_wo    = var.backup_password
  schedule       = "@daily"
  keep           = { daily = 7, weekly = 4 }
}

resource "ciao_secret" "db" {
  tenant   = ciao_tenant.shop.id
  name     = "db"
  value_wo = var.db_password
}

resource "ciao_volume" "db" {
  tenant   = ciao_tenant.shop.id
  name     = "db"
  size_mib = 1024
}

resource "ciao_service" "db" {
  tenant  = ciao_tenant.shop.id
  name    = "db"
  project = "shop"
  workload = {
    kind         = "container"
    image        = var.db_image
    requirements = { vcpus = 0.5, memory_mib = 256 }
    volumes      = [{ volume = ciao_volume.db.name, target = "/var/lib/postgresql/data" }]
    secrets      = [ciao_secret.db.name]
    environment  = { POSTGRES_PASSWORD_FILE = "/run/secrets/db" }
    health       = { command = ["pg_isready", "-h", "127.0.0.1"], start_period = "2m" }
  }
}

resource "ciao_domain" "shop" {
  tenant = ciao_tenant.shop.id
  name   = var.host
}

resource "ciao_service" "app" {
  tenant      = ciao_tenant.shop.id
  name        = "app"
  project     = "shop"
  replicas    = 2
  routes      = [{ host = ciao_domain.shop.name }]
  start_after = [{ service = ciao_service.db.name }]
  workload = {
    kind         = "container"
    image        = var.app_image
    init         = true
    requirements = { vcpus = 0.2, memory_mib = 128 }
    secrets      = [ciao_secret.db.name]
    environment  = { PGHOST = ciao_service.db.name, PGUSER = "postgres" }
    health       = { port = 8080 }
    drain        = "start-first"
  }
}

resource "ciao_image" "tools" {
  tenant = ciao_tenant.shop.id
  name   = "tools"
  source = var.vm_image_file
}

resource "ciao_workload" "tools" {
  tenant       = ciao_tenant.shop.id
  name         = "tools"
  kind         = "vm"
  image        = ciao_image.tools.name
  requirements = { memory_mib = 512 }
  # Without a check, a VM counts as ready before it has booted.
  health = { port = 22, start_period = "10m" }
}

resource "ciao_instance" "tools" {
  tenant      = ciao_tenant.shop.id
  name        = "tools"
  workload_id = ciao_workload.tools.id
  ssh_keys    = [var.ssh_key]
}

data "ciao_ingress" "cluster" {}

output "dns_addresses" {
  description = "Point the host's DNS records at these."
  value       = data.ciao_ingress.cluster.addresses
}

output "ssh" {
  value = try("${ciao_instance.tools.ssh.host}:${ciao_instance.tools.ssh.port}", null)
}
