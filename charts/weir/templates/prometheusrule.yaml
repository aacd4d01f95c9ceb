{{- with .Values.monitoring.prometheusRule }}
{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "weir.name" $ }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "weir.labels" $ | nindent 4 }}
    {{- with .labels }}{{- toYaml . | nindent 4 }}{{- end }}
{{- $rules := $.Files.Get "files/alerts.yaml" }}
{{- with .runbookBaseUrl }}
{{- $rules = replace "runbook_url: " (printf "runbook_url: %s/" (trimSuffix "/" .)) $rules }}
{{- end }}
spec: {{- $rules | nindent 2 }}
{{- end }}
{{- end }}
