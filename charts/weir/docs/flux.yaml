# Installs the operator's chart from one Git repository, then applies a Cluster and its resources from a directory of another.
# Flux waits for Weir resources by their Ready, Reconciling and Stalled conditions.
apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata:
  name: weir
  namespace: flux-system
spec:
  interval: 1h
  url: https://git.example.com/platform/weir.git
  ref:
    branch: main
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata:
  name: weir
  namespace: flux-system
spec:
  interval: 1h
  targetNamespace: weir-system
  install:
    createNamespace: true
  chart:
    spec:
      chart: charts/weir
      sourceRef:
        kind: GitRepository
        name: weir
  values:
    image:
      repository: registry.example.com/platform/weir
    monitoring:
      serviceMonitor: {enabled: true}
      podMonitor: {enabled: true}
      prometheusRule: {enabled: true}
---
apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata:
  name: shop
  namespace: flux-system
spec:
  interval: 5m
  url: https://git.example.com/shop/messaging.git
  ref:
    branch: main
---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata:
  name: shop
  namespace: flux-system
spec:
  interval: 10m
  path: ./weir
  # With the default deletionPolicy, Retain, pruning a resource keeps its messages on the brokers.
  prune: true
  wait: true
  timeout: 10m
  # Needed only for a hibernated Cluster: it and its resources are not Ready, but Flux should not wait for them.
  healthCheckExprs:
    - apiVersion: weir.dev/v1
      kind: Cluster
      current: &current >-
        has(status.conditions) && status.observedGeneration == metadata.generation
        && status.conditions.exists(c, c.type == 'Ready' && (c.status == 'True' || c.reason == 'Hibernated'))
        && status.conditions.exists(c, c.type == 'Reconciling' && c.status == 'False')
      failed: &failed >-
        has(status.conditions) && status.observedGeneration == metadata.generation
        && status.conditions.exists(c, c.type == 'Stalled' && c.status == 'True')
    - {apiVersion: weir.dev/v1, kind: Account, current: *current, failed: *failed}
    - {apiVersion: weir.dev/v1, kind: Policy, current: *current, failed: *failed}
    - {apiVersion: weir.dev/v1, kind: Stream, current: *current, failed: *failed}
    - {apiVersion: weir.dev/v1, kind: Consumer, current: *current, failed: *failed}
    - {apiVersion: weir.dev/v1, kind: KVBucket, current: *current, failed: *failed}
    - {apiVersion: weir.dev/v1, kind: ObjectStore, current: *current, failed: *failed}
    - apiVersion: weir.dev/v1
      kind: Bridge
      # A paused Bridge is not Ready either.
      current: >-
        has(status.conditions) && status.observedGeneration == metadata.generation
        && status.conditions.exists(c, c.type == 'Ready' && (c.status == 'True' || c.reason in ['Paused', 'Hibernated']))
      failed: *failed
  targetNamespace: shop
  sourceRef:
    kind: GitRepository
    name: shop
