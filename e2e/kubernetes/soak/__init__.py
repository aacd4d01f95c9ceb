"""A production set-up on Kubernetes under mixed load and disruptions. See README.md."""
