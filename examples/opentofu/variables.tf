# OpenTofu writes variables into saved plans unless they are ephemeral.

variable "host" {
  description = "The application's DNS name, such as shop.example.org."
  type        = string
}

variable "app_image" {
  description = "A container image that serves HTTP on port 8080."
  type        = string
}

variable "db_image" {
  description = "PostgreSQL's container image."
  type        = string
  default     = "postgres:17"
}

variable "db_password" {
  description = "Both services find it in /run/secrets/db."
  type        = string
  sensitive   = true
  ephemeral   = true
}

variable "vm_image_file" {
  description = "The path of a cloud image, such as debian-12-genericcloud-amd64.qcow2."
  type        = string
}

variable "ssh_key" {
  description = "A public key that may log in to the VM."
  type        = string
}

variable "backup_address" {
  description = "s3:https://HOST/BUCKET/PATH"
  type        = string
}

variable "backup_ca" {
  description = "The S3 server's CA in PEM, if it is not a public one."
  type        = string
  default     = null
}

variable "backup_credentials" {
  description = "The S3 server's credentials."
  type        = object({ access_key_id = string, secret_access_key = string })
  sensitive   = true
  ephemeral   = true
}

variable "backup_password" {
  description = "Encrypts the backups. Keep a copy outside the cluster."
  type        = string
  sensitive   = true
  ephemeral   = true
}
