{{- /* The operator creates pods on behalf of whoever writes a resource. These fields reach any Secret or ServiceAccount of the
namespace, or the node, so they are reserved for those who could create such a pod themselves. */}}
{{- if dig "enabled" true (.Values.podTemplatePolicy | default dict) }}
{{- $name := printf "%s-%s-pod-template" (include "weir.name" .) .Release.Namespace }}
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
        operations: [CREATE, UPDATE]
        resources: [clusters, backups, scheduledbackups, restores]
  matchConditions:
    # The operator copies the podTemplate of a ScheduledBackup, which was checked, into its Backups.
    - name: not-the-operator
      expression: "request.userInfo.username != 'system:serviceaccount:{{ .Release.Namespace }}:{{ include "weir.serviceAccount" . }}'"
  variables:
    - name: fields
      expression: >-
        ['env', 'envFrom', 'volumes', 'volumeMounts', 'sidecars', 'initContainers', 'securityContext',
        'containerSecurityContext', 'serviceAccountName', 'serviceAccountAnnotations']
    - name: now
      expression: "dyn(object).spec.?podTemplate.orValue({})"
    - name: before
      expression: "oldObject == null ? dyn({}) : dyn(oldObject).spec.?podTemplate.orValue({})"
    - name: used
      expression: "variables.fields.filter(field, field in variables.now)"
    # Another image would get all that the fields grant.
    - name: unchanged
      expression: >-
        oldObject != null && dyn(object).spec.?image == dyn(oldObject).spec.?image
        && variables.used.all(field, field in variables.before && variables.now[field] == variables.before[field])
  validations:
    - expression: >-
        size(variables.used) == 0 || variables.unchanged
        || authorizer.group('').resource('pods').namespace(request.namespace).check('create').allowed()
      reason: Forbidden
      message: "setting env, volumes, containers, a security context or the ServiceAccount in podTemplate, or changing the image of a resource that has them, requires permission to create pods in this namespace"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "weir.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
