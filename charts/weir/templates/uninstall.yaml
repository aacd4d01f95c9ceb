{{- define "weir.uninstallPod" -}}
metadata:
  labels: {{- include "weir.podLabels" (list . "uninstall") | nindent 4 }}
  annotations:
    # A mesh sidecar would keep the Job from completing.
    sidecar.istio.io/inject: "false"
    linkerd.io/inject: disabled
spec:
  restartPolicy: Never
  {{- include "weir.podSettings" . | nindent 2 }}
  containers:
    - name: uninstall
      {{- include "weir.containerSettings" . | nindent 6 }}
      args:
        - free
        - --lease-name={{ include "weir.name" . }}
        - --lease-namespace={{ .Release.Namespace }}
        - --log-level={{ .Values.logLevel }}
        {{- with .Values.watchNamespaces }}
        - --watch-namespace={{ join "," . }}
        {{- end }}
        {{- if and .Values.crds.enabled (not .Values.crds.keep) }}
        - --before-deletion
        {{- end }}
      env:
        {{- if not .Values.uninstall.force }}
        # The Job does nothing if kubectl created it, as after `helm template | kubectl apply`.
        - name: WEIR_UNINSTALL_HOOK
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['batch.kubernetes.io/job-name']"}}
        {{- end }}
        {{- with .Values.extraEnv }}{{- toYaml . | nindent 8 }}{{- end }}
{{- end }}
{{- /* What only the operator could clean up after would hang at its deletion once the operator is gone. */}}
{{- if .Values.uninstall.freeResources }}
{{- $pod := include "weir.uninstallPod" . }}
apiVersion: batch/v1
kind: Job
metadata:
  # A Job's pod is immutable, so each version of it has its own name.
  name: {{ include "weir.name" . | trunc 44 | trimSuffix "-" }}-uninstall-{{ sha256sum $pod | trunc 8 }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "weir.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  activeDeadlineSeconds: 240
  ttlSecondsAfterFinished: 3600
  template: {{- $pod | nindent 4 }}
{{- end }}
