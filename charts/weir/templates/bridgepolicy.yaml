{{- /* The operator starts a pod with the Secrets that a Bridge names, and the pod sends them to the Bridge's servers. */}}
{{- if dig "enabled" true (.Values.bridgePolicy | default dict) }}
{{- $name := printf "%s-%s-bridges" (include "weir.name" .) .Release.Namespace }}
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
        resources: [bridges]
  variables:
    - name: spec
      expression: "dyn(object).spec"
    - name: old
      expression: "oldObject == null ? dyn({}) : dyn(oldObject).spec"
    - name: podFields
      expression: "['image', 'imagePullSecrets', 'podTemplate']"
    - name: changed
      expression: >-
        (variables.podFields + ['source', 'sink', 'clientCertificateSecretName']).filter(field, field in variables.spec
        && !(field in variables.old && variables.old[field] == variables.spec[field]))
    - name: ends
      expression: >-
        variables.spec.source.map(kind, variables.spec.source[kind]) + variables.spec.sink.map(kind, variables.spec.sink[kind])
    - name: references
      expression: >-
        [variables.spec.?clientCertificateSecretName.orValue('')]
        {{- range list "credentials.?secretName" "sasl.?credentials.?secretName" "tls.?secretName" "tlsSecretName" "tokenSecretRef.?name" "signingSecretRef.?name" "authorizationSecretRef.?name" }}
        + variables.ends.map(end, end.?{{ . }}.orValue(''))
        {{- end }}
    - name: secrets
      expression: "size(variables.changed) == 0 ? [] : variables.references.filter(name, name != '')"
  validations:
    - expression: >-
        !variables.changed.exists(field, field in variables.podFields)
        || authorizer.group('').resource('pods').namespace(request.namespace).check('create').allowed()
      reason: Forbidden
      message: "setting image, imagePullSecrets or podTemplate of a Bridge requires permission to create pods in this namespace"
    {{- /* The cost limit allows two checks in one expression. A Bridge with one foreign end names at most four Secrets. */}}
    {{- range until 4 }}
    - expression: >-
        size(variables.secrets) <= {{ . }} || authorizer.group('').resource('secrets').namespace(request.namespace)
        .name(string(variables.secrets[{{ . }}])).check('get').allowed()
      reason: Forbidden
      messageExpression: "'a Bridge that uses Secret ' + string(variables.secrets[{{ . }}]) + ' requires permission to get that Secret'"
    {{- end }}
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
