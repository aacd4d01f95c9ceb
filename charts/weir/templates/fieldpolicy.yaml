{{- /* The operator reads Secrets and creates pods on behalf of whoever writes a resource, who must be allowed to do the same. */}}
{{- define "weir.policy.optional" }}?{{ replace "." ".?" . }}{{ end }}
{{- define "weir.policy.changed" }}
{{- range . }}
{{- $field := include "weir.policy.optional" (splitList "[]" . | first) }}
variables.spec.{{ $field }}.hasValue() && variables.spec.{{ $field }} != variables.old.{{ $field }} ||
{{- end }} false
{{- end }}
{{- /* The cost limit of a policy allows 28 authorization checks. */}}
{{- $checks := 16 }}
{{- $servers := dig "allowedServers" (list) (.Values.secretPolicy | default dict) }}
{{- range $group := (.Files.Get "files/field-policy.yaml" | fromYaml).groups }}
{{- $isBridge := has "bridges" $group.resources }}
{{- $podValues := ternary $.Values.bridgePolicy $.Values.podTemplatePolicy $isBridge | default dict }}
{{- $secretValues := ternary $.Values.bridgePolicy $.Values.secretPolicy $isBridge | default dict }}
{{- $pod := and (dig "enabled" true $podValues) $group.pod }}
{{- $secrets := and (dig "enabled" true $secretValues) $group.secrets }}
{{- $destinations := $group.destinations | default list }}
{{- $restricts := and (has "connection" $destinations) (not (has "*" $servers)) }}
{{- if or $pod $secrets $restricts }}
{{- $name := printf "%s-%s-%s" (include "weir.name" $) $.Release.Namespace (first $group.resources) }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "weir.labels" $ | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [weir.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: {{ toJson $group.resources }}
  matchConditions:
    # The operator copies the fields of a ScheduledBackup, which were checked, into its Backups.
    - name: not-the-operator
      expression: "request.userInfo.username != 'system:serviceaccount:{{ $.Release.Namespace }}:{{ include "weir.serviceAccount" $ }}'"
  variables:
    - name: spec
      expression: "dyn(object).?spec.orValue({})"
    - name: old
      expression: "oldObject == null ? dyn({}) : dyn(oldObject).?spec.orValue({})"
    - name: changesPod
      expression: >-
        {{- include "weir.policy.changed" $group.pod | trim | nindent 8 }}
    {{- if $secrets }}
    - name: changesUse
      expression: >-
        variables.changesPod ||
        {{- include "weir.policy.changed" (concat $destinations $secrets) | trim | nindent 8 }}
    - name: references
      expression: >-
        {{- range $secrets }}
        {{- $parts := splitList "[]." . }}
        {{- $field := include "weir.policy.optional" (first $parts) }}
        {{- if rest $parts }}
        variables.spec.{{ $field }}.orValue([]).map(item, string(item.{{ include "weir.policy.optional" (last $parts) }}.orValue(''))) +
        {{- else }}
        [string(variables.spec.{{ $field }}.orValue(''))] +
        {{- end }}
        {{- end }} ['']
    - name: secrets
      expression: "variables.changesUse ? variables.references.filter(name, name != '') : []"
    - name: mayGetAll
      expression: "authorizer.group('').resource('secrets').namespace(request.namespace).check('get').allowed()"
    {{- end }}
  validations:
    {{- if $restricts }}
    - expression: >-
        variables.spec.?connection.?servers == variables.old.?connection.?servers
        || variables.spec.?connection.?servers.orValue([]).all(server, server in {{ toJson $servers }})
      reason: Forbidden
      message: "connection.servers names a server that is not in the operator's Helm value secretPolicy.allowedServers"
    {{- end }}
    {{- if $pod }}
    - expression: >-
        !variables.changesPod || authorizer.group('').resource('pods').namespace(request.namespace).check('create').allowed()
      reason: Forbidden
      message: "setting one of these fields requires permission to create pods in this namespace: {{ join ", " $pod }}"
    {{- end }}
    {{- if $secrets }}
    - expression: "size(variables.secrets) <= {{ $checks }} || variables.mayGetAll"
      reason: Forbidden
      message: "more than {{ $checks }} references to Secrets require permission to get every Secret of this namespace"
    {{- range until $checks }}
    - expression: >-
        size(variables.secrets) <= {{ . }} || variables.mayGetAll
        || authorizer.group('').resource('secrets').namespace(request.namespace)
        .name(string(variables.secrets[{{ . }}])).check('get').allowed()
      reason: Forbidden
      messageExpression: "'a ' + request.kind.kind + ' that uses Secret ' + string(variables.secrets[{{ . }}]) + ' requires permission to get that Secret'"
    {{- end }}
    {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "weir.labels" $ | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
{{- end }}
