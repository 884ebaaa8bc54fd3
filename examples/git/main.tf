# Creates a tenant with OpenTofu or Terraform, and waits until the customer can be served.
terraform {
  required_providers {
    kubernetes = { source = "hashicorp/kubernetes" }
  }
}

# The provider reads the kubeconfig that KUBE_CONFIG_PATH names.
provider "kubernetes" {}

resource "kubernetes_manifest" "anvils" {
  manifest = {
    apiVersion = "roadstead.dev/v1"
    kind       = "Tenant"
    metadata = {
      name      = "anvils"
      namespace = "shops"
      # With both lines, destroying the resource deletes the tenant. The provider fails if only the bridge adds the finalizer.
      # annotations = { "roadstead.dev/confirm-deletion" = "anvils" }
      # finalizers  = ["roadstead.dev/delete-tenant"]
    }
    spec = {
      owner     = "acme"
      class     = "shop-small"
      hostnames = ["anvils.example.com"]
      values    = { theme = "dark" }
    }
  }

  # After a change of the spec, this wait may see the condition of the earlier spec. `kubectl wait` does not.
  wait {
    condition {
      type   = "Ready"
      status = "True"
    }
  }
}
