{{- /*
Deleting a watched namespace also deletes the Role that the operator needs to remove its finalizers there. These policies refuse that
while a resource still has one, and Kubernetes retries. Unlike a finalizer on the Role, they leave nothing behind after a rollback.
*/}}
{{- if and .Values.watchNamespaces .Values.rbac.create .Values.deletionProtection.admissionPolicy }}
{{- range $kind := list "Cluster" "Account" "User" "Policy" "Stream" "Consumer" "KVBucket" "ObjectStore" "Bridge" }}
{{- $name := printf "%s-%s-cleanup-%s" (include "weir.name" $) $.Release.Namespace (lower $kind) }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "weir.labels" $ | nindent 4 }}
spec:
  # The CRD may be missing.
  failurePolicy: Ignore
  paramKind: {apiVersion: weir.dev/v1, kind: {{ $kind }}}
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: In, values: {{ toJson $.Values.watchNamespaces }}}
    resourceRules:
      - apiGroups: [rbac.authorization.k8s.io]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [roles, rolebindings]
  validations:
    - expression: >-
        oldObject.metadata.name != {{ include "weir.name" $ | quote }} || namespaceObject.status.phase != "Terminating" ||
        !has(params.metadata.finalizers) || !params.metadata.finalizers.exists(name, name.startsWith("weir.dev/"))
      reason: Forbidden
      message: "the Weir operator needs this until it has cleaned up every {{ $kind }} in the namespace"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "weir.labels" $ | nindent 4 }}
spec:
  policyName: {{ $name }}
  # Every resource of the kind in the namespace of the request.
  paramRef: {selector: {}, parameterNotFoundAction: Allow}
  validationActions: [Deny]
{{- end }}
{{- end }}
