{{- define "weir.rules" }}
# Weir's custom resources. The operator patches their finalizers, annotations and status.
- apiGroups: [weir.dev]
  resources: [clusters, accounts, users, policies, streams, consumers, kvbuckets, objectstores, bridges]
  verbs: [get, list, watch, patch]
- apiGroups: [weir.dev]
  resources: [clusters/status, accounts/status, users/status, policies/status, streams/status, consumers/status, kvbuckets/status, objectstores/status, bridges/status]
  verbs: [get, patch]
# Required for owner references under the OwnerReferencesPermissionEnforcement admission plugin.
- apiGroups: [weir.dev]
  resources: [clusters/finalizers, accounts/finalizers, users/finalizers, bridges/finalizers]
  verbs: [update]
# Each Bridge owns a User and a Deployment.
- apiGroups: [weir.dev]
  resources: [users]
  verbs: [create, delete]
- apiGroups: [apps]
  resources: [deployments]
  verbs: [get, list, watch, create, patch]
# ScheduledBackups create and delete Backups. Backups and Restores run as Jobs, and a Restore's Job returns the encrypted keys in its log.
- apiGroups: [weir.dev]
  resources: [scheduledbackups, restores]
  verbs: [get, list, watch]
- apiGroups: [weir.dev]
  resources: [backups]
  verbs: [get, list, watch, create, delete]
- apiGroups: [weir.dev]
  resources: [backups/status, scheduledbackups/status, restores/status]
  verbs: [get, patch]
- apiGroups: [weir.dev]
  resources: [backups/finalizers, scheduledbackups/finalizers, restores/finalizers]
  verbs: [update]
- apiGroups: [batch]
  resources: [jobs]
  verbs: [get, list, watch, create]
- apiGroups: [""]
  resources: [pods/log]
  verbs: [get]
# Objects that a Cluster owns.
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [get, list, watch, create, update, patch, delete]
- apiGroups: [""]
  resources: [services, serviceaccounts]
  verbs: [get, list, watch, create, update, patch, delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, update, patch, delete]
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [get, list, watch, create, update, patch, delete]
# cert-manager Certificates, for listeners that set issuerRef. Unused if cert-manager is not installed.
- apiGroups: [cert-manager.io]
  resources: [certificates]
  verbs: [get, list, create, patch, delete]
# Broker configuration, keys and credentials.
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, list, watch, create, update, patch, delete]
# Rolling updates evict pods, which respects the PodDisruptionBudget, and delete those that are not ready.
# PVCs are patched for volume expansion.
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch, patch, delete]
- apiGroups: [""]
  resources: [pods/eviction]
  verbs: [create]
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [get, list, watch, patch, delete]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
# Only Events say why a pod was not created or a volume not provisioned.
- apiGroups: [""]
  resources: [events]
  verbs: [list]
{{- end }}
{{- if .Values.rbac.create }}
{{- $name := include "weir.name" . }}
{{- $labels := include "weir.labels" . }}
{{- $subjects := printf "- {kind: ServiceAccount, name: %s, namespace: %s}" (include "weir.serviceAccount" .) .Release.Namespace }}
# Leader election.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-leader
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ $name }}]
    verbs: [get, update, patch]
  # The uninstall Job checks who created it.
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-leader
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-leader}
subjects:
  {{- $subjects | nindent 2 }}
---
# Cluster-scoped resources: node labels provide server tags and zones, StorageClasses show whether volume
# expansion is allowed, and the UID of the kube-system namespace is the default installation ID.
# A watched namespace is read to learn whether it was deleted.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-{{ .Release.Namespace }}-nodes
  labels: {{- $labels | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  # Whether a broker's volume can follow it to a free node.
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [namespaces]
    resourceNames: [kube-system{{ range .Values.watchNamespaces }}, {{ quote . }}{{ end }}]
    verbs: [get]
  # Weir's CRDs say which versions are stored. An operator of all namespaces updates that once it has rewritten every resource.
  {{- $definitions := list }}
  {{- range $path, $_ := .Files.Glob "files/crds/*.yaml" }}
  {{- $definitions = append $definitions (base $path | replace ".yaml" ".weir.dev") }}
  {{- end }}
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    resourceNames: {{ toJson $definitions }}
    verbs: [get]
  {{- if not .Values.watchNamespaces }}
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions/status]
    resourceNames: {{ toJson $definitions }}
    verbs: [patch]
  {{- end }}
  # The public keys of ServiceAccount tokens, for a Cluster's tokenLogin.
  - nonResourceURLs: [/.well-known/openid-configuration, /openid/v1/jwks]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}-{{ .Release.Namespace }}-nodes
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}-{{ .Release.Namespace }}-nodes}
subjects:
  {{- $subjects | nindent 2 }}
{{- range .Values.watchNamespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  labels: {{- $labels | nindent 4 }}
rules: {{- include "weir.rules" $ | indent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  {{- $subjects | nindent 2 }}
{{- else }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-{{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
rules: {{- include "weir.rules" $ | indent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}-{{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}-{{ .Release.Namespace }}}
subjects:
  {{- $subjects | nindent 2 }}
{{- end }}
{{- if .Values.rbac.aggregate }}
---
# Aggregates access to Weir's resources into the built-in view, edit and admin ClusterRoles.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-{{ .Release.Namespace }}-view
  labels:
    {{- $labels | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [weir.dev]
    resources: ["*"]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-{{ .Release.Namespace }}-edit
  labels:
    {{- $labels | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  # No status subresources: the operator trusts the status to identify the account on the brokers.
  - apiGroups: [weir.dev]
    resources: [clusters, clusters/scale, accounts, users, policies, streams, consumers, kvbuckets, objectstores, bridges]
    verbs: [create, update, patch, delete, deletecollection]
  - apiGroups: [weir.dev]
    resources: [backups, scheduledbackups, restores]
    verbs: [create, update, patch, delete, deletecollection]
{{- end }}
{{- end }}
