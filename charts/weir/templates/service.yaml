# The operator's metrics endpoint.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "weir.name" . }}-metrics
  namespace: {{ .Release.Namespace }}
  labels: {{- include "weir.labels" . | nindent 4 }}
spec:
  selector: {{- include "weir.selector" . | nindent 4 }}
  ports:
    - {name: metrics, port: 8080, targetPort: metrics, appProtocol: http}
