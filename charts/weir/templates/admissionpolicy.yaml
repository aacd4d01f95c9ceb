{{- /* Finalizers alone do not keep what belongs to a Cluster when somebody deletes it with --cascade=foreground. */}}
{{- if .Values.deletionProtection.admissionPolicy }}
{{- $name := printf "%s-%s-deletion-protection" (include "weir.name" .) .Release.Namespace }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "weir.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [weir.dev]
        apiVersions: ["*"]
        operations: [DELETE]
        resources: [clusters]
  validations:
    - expression: "!has(oldObject.spec.deletionProtection) || !oldObject.spec.deletionProtection"
      reason: Forbidden
      message: "this Cluster is protected from deletion: set deletionProtection: false first; deleting it stops all its brokers"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "weir.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
---
# The operator sets this label on the PVCs and key Secrets of a protected Cluster, and is itself exempt.
# On namespaces, users set it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-data
  labels: {{- include "weir.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    objectSelector:
      matchLabels: {weir.dev/protected: "true"}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [persistentvolumeclaims, secrets, namespaces]
  matchConditions:
    - name: not-the-operator
      expression: "request.userInfo.username != 'system:serviceaccount:{{ .Release.Namespace }}:{{ include "weir.serviceAccount" . }}'"
  validations:
    - expression: "false"
      reason: Forbidden
      message: "this object is protected from deletion: for a PVC or Secret, set deletionProtection: false on its Cluster first, but if their namespace is being deleted, rescue the data before that (see Disaster recovery in the manual); for a namespace, remove its weir.dev/protected label"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-data
  labels: {{- include "weir.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}-data
  validationActions: [Deny]
---
# The rules of a CRD cannot read the object's namespace, which is the default of a reference's.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-references
  labels: {{- include "weir.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [weir.dev]
        apiVersions: ["*"]
        operations: [UPDATE]
        resources: [accounts, users, policies, streams, consumers, kvbuckets, objectstores, bridges]
  validations:
    {{- range list "accountRef" "clusterRef" }}
    - expression: >-
        !has(object.spec.{{ . }}) || !has(oldObject.spec.{{ . }}) ||
        object.spec.{{ . }}[?'namespace'].orValue(request.namespace) == oldObject.spec.{{ . }}[?'namespace'].orValue(request.namespace)
      message: "{{ . }} is immutable: it would name another namespace; create a new resource"
    {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-references
  labels: {{- include "weir.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}-references
  validationActions: [Deny]
{{- end }}
