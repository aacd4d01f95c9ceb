apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: shop
resources:
  - namespace.yaml
  - account.yaml
  - orders.yaml
  - sessions.yaml
