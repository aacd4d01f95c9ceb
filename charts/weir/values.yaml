# Not used by this chart. It lets an umbrella chart set `condition: weir.enabled`.
enabled: true
# Replaces `weir` in the names of the chart's objects, which become RELEASE-NAME.
nameOverride: ""
# Replaces the whole name of the chart's objects.
fullnameOverride: ""
# Additional labels of the chart's objects, except CRDs, and of its pods.
commonLabels: {}

# Number of operator replicas. One is the leader; the others are standbys that take over when its Lease expires.
replicas: 2

image:
  # Image repository. The image contains both the operator and the broker.
  repository: weir
  # Image tag. Default: the chart's appVersion.
  tag: ""
  # Image digest, such as `sha256:...`. It takes precedence over the tag.
  digest: ""
  # Pull policy of the operator's image.
  pullPolicy: IfNotPresent
# Image pull Secrets, each as `NAME` or `{name: NAME}`; `global.imagePullSecrets` is added. Pods that the operator creates with
# the default image use the same names, so create the Secrets in their namespaces too.
imagePullSecrets: []

# Broker image for Clusters that do not set `image`. Default: the operator's image.
brokerImage: ""
# Image for Bridges that do not set `image`. Default: `image.repository` with the suffix `-bridge`, and the same tag.
bridgeImage: ""

# When an upgrade of this chart restarts the brokers of Clusters that do not set `update.followOperator`: `Immediately`,
# `InWindow` (at once if a Cluster has no maintenance windows) or `OnApproval`.
followOperator: InWindow
# Hold the feature level of Clusters that do not set `update.keepRollback`, so that their brokers can return to the previous release.
keepRollback: false

# Omit user and group IDs from all pods, those that the operator creates included, for platforms that assign them, such as
# OpenShift.
platformIds: false

# Namespaces to watch. The operator's namespaced RBAC permissions are limited to these. Empty: all namespaces.
watchNamespaces: []

# Installation ID in the ownership metadata of streams, buckets and consumers; the operator changes only those it owns.
# Default: the UID of the kube-system namespace. When you restore resources and volumes into another Kubernetes cluster,
# set it to the original ID.
installation: ""

# Maximum concurrent reconciliations per kind, for each namespace and Cluster. All namespaces of a Cluster get four times as many.
concurrency: 8
# Log filter of the operator, such as `debug` or `info,kube=debug`.
logLevel: info
# Additional arguments for `weir-operator run`.
extraArgs: []
# Additional environment variables of the operator, as in a Pod's `env`.
extraEnv: []
# ConfigMaps and Secrets to take environment variables from, as in a Pod's `envFrom`.
extraEnvFrom: []
# Additional volumes of the operator's pods.
extraVolumes: []
# Additional volume mounts of the operator's container.
extraVolumeMounts: []

crds:
  # Install and upgrade the CRDs with the chart.
  enabled: true
  # Keep the CRDs, and with them all resources and data, when the chart is uninstalled.
  keep: true

deletionProtection:
  # Install ValidatingAdmissionPolicies that reject the deletion of a Cluster with `deletionProtection: true`, its PVCs
  # and its keys Secret. Without them, a deleted Cluster stays Terminating until the field is false, and its PVCs and keys
  # can be deleted. One rejects the deletion of a namespace whose Cluster has accounts, until it is approved.
  # Another rejects a change that points a reference at a different namespace.
  admissionPolicy: true

podTemplatePolicy:
  # Install a ValidatingAdmissionPolicy that lets only those who may create pods set a Cluster's image, or env, volumes,
  # containers, security contexts and the ServiceAccount in a `podTemplate`. Without it, whoever may write a Cluster can read every
  # Secret of its namespace.
  enabled: true

secretPolicy:
  # Install ValidatingAdmissionPolicies that let a resource name only Secrets that its author may get. Without them, whoever may
  # write a Stream can read the Secrets of its namespace.
  enabled: true
  # The URLs that `connection.servers` may name, to which the operator's pod connects. `*` allows all, and an empty list none.
  # A resource keeps the servers that it already names.
  allowedServers: []

uninstall:
  # Remove Weir's finalizers in a pre-delete hook Job that runs the operator's image. Without it, Users and resources with
  # `deletionPolicy: Delete` cannot be deleted until the operator is reinstalled.
  freeResources: true
  # Run that Job even if kubectl created it. Only for rendering the Job by hand before an uninstall.
  force: false

bridgePolicy:
  # Install a ValidatingAdmissionPolicy that lets a Bridge name only Secrets that its author may get, and set its image or
  # `podTemplate` only if the author may create pods. Without it, whoever may write a Bridge can read the Secrets of its namespace.
  enabled: true

serviceAccount:
  # Create the operator's ServiceAccount.
  create: true
  # Name of the ServiceAccount. Default: the name of the operator's Deployment, or `default` if `create` is false.
  name: ""
  # Annotations of the ServiceAccount.
  annotations: {}

rbac:
  # Create the operator's RBAC roles and bindings.
  create: true
  # Aggregate access to Weir's resources into the built-in view, edit and admin ClusterRoles.
  aggregate: true

# Annotations of the operator's Deployment.
deploymentAnnotations: {}
# Security context of the operator's pods. Each field replaces its default: `runAsNonRoot`, the `RuntimeDefault` seccomp profile,
# and 65532 as `runAsUser` and `runAsGroup`.
podSecurityContext: {}
# Security context of the operator's container. Each field replaces its default: no privilege escalation, no capabilities and a
# read-only root file system.
securityContext: {}
# Annotations of the operator's pods.
podAnnotations: {}
# Additional labels of the operator's pods.
podLabels: {}
# PriorityClass of the operator's pods.
priorityClassName: ""
# Node selector of the operator's pods.
nodeSelector: {}
# Tolerations of the operator's pods.
tolerations: []
# Affinity of the operator's pods.
affinity: {}
# Topology spread constraints of the operator's pods. Default: spread across nodes.
topologySpreadConstraints: []
# Compute resources of the operator's container.
resources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {memory: 256Mi}

podDisruptionBudget:
  # Create a PodDisruptionBudget for the operator.
  enabled: true
  # Number or percentage of operator pods that may be unavailable.
  maxUnavailable: 1

networkPolicy:
  # Create a NetworkPolicy that denies all ingress to the operator except metrics scrapes and kubelet probes.
  enabled: true
  # Peers that may scrape the operator's metrics, in the format of a NetworkPolicy's `from`. Empty: all.
  metricsFrom: []
  # Admit the tunnel (port 15008) and health probes of Istio's ambient mode.
  ambientMesh: false

monitoring:
  serviceMonitor:
    # Create a ServiceMonitor for the operator. Requires the Prometheus Operator's CRDs.
    enabled: false
    # Scrape interval.
    interval: 30s
    # Additional labels of the ServiceMonitor.
    labels: {}
  podMonitor:
    # Create PodMonitors for all brokers and bridges in the watched namespaces. Requires the Prometheus Operator's CRDs.
    enabled: false
    # Scrape interval.
    interval: 30s
    # Additional labels of the PodMonitor.
    labels: {}
  prometheusRule:
    # Create a PrometheusRule with Weir's alerts. Requires the Prometheus Operator's CRDs.
    enabled: false
    # Additional labels of the PrometheusRule.
    labels: {}
    # URL under which your copy of Weir's repository can be browsed. It prefixes each alert's runbook_url,
    # docs/on-call/troubleshooting.md#ALERT. Empty: the links stay relative.
    runbookBaseUrl: ""
  dashboard:
    # Create a ConfigMap with the Grafana dashboard, for Grafana's dashboard sidecar.
    enabled: false
    # Labels of the ConfigMap, by which the sidecar discovers it.
    labels: {grafana_dashboard: "1"}
    # Annotations of the ConfigMap.
    annotations: {}
