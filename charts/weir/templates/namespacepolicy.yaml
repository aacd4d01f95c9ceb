{{- /*
Deleting a namespace deletes the volumes and keys in it, and cannot be undone. This policy judges by the Secrets in the namespace,
because those outlive a pruned Cluster. The operator writes an account's ledger before the brokers learn of the account, so the first
message is already protected, which no count of messages could ensure.
*/}}
{{- if .Values.deletionProtection.admissionPolicy }}
{{- $name := printf "%s-%s-namespace-deletion" (include "weir.name" .) .Release.Namespace }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "weir.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  paramKind: {apiVersion: v1, kind: Secret}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [namespaces]
  matchConditions:
    - name: not-terminating
      expression: "!has(oldObject.metadata.deletionTimestamp)"
  variables:
    - name: labels
      expression: params.metadata.labels
    - name: isLedger
      expression: params.metadata.name.matches('-ledger-a[a-z2-7]{55}$')
    - name: cluster
      expression: >-
        variables.isLedger ? params.metadata.name.substring(0, params.metadata.name.lastIndexOf('-ledger-')) :
        variables.labels[?'weir.dev/shared-by'].orValue('')
    - name: isApproved
      expression: >-
        'delete-messages' in oldObject.metadata.?annotations[?'weir.dev/approve'].orValue('').replace(' ', ',').split(',')
  validations:
    - expression: "!('weir.dev/protected-by' in variables.labels)"
      reason: Forbidden
      messageExpression: >-
        'Cluster ' + variables.labels['weir.dev/protected-by'] +
        ' in this namespace is protected from deletion: set deletionProtection: false first'
    - expression: variables.cluster == '' || variables.isApproved
      reason: Forbidden
      messageExpression: >-
        'this would delete the keys of Cluster ' + variables.cluster + ' and every message of its accounts, for good; to approve that, run: ' +
        'kubectl annotate --overwrite namespace ' + oldObject.metadata.name + ' weir.dev/approve=delete-messages'
{{- /* Keys that a user provides have only the last two labels. */}}
{{- $selectors := dict
  "ledgers" (dict "key" "app.kubernetes.io/managed-by" "operator" "In" "values" (list "weir-operator"))
  "protected" (dict "key" "weir.dev/protected-by" "operator" "Exists")
  "shared" (dict "key" "weir.dev/shared-by" "operator" "Exists")
}}
{{- range $suffix, $selector := $selectors }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-{{ $suffix }}
  labels: {{- include "weir.labels" $ | nindent 4 }}
spec:
  policyName: {{ $name }}
  # Every such Secret in the namespace that is to be deleted.
  paramRef:
    selector: {matchExpressions: [{{ toJson $selector }}]}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
{{- end }}
