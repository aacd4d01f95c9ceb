apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "weir.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "weir.labels" . | nindent 4 }}
  {{- with .Values.deploymentAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {{- include "weir.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "weir.podLabels" (list . "operator") | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "weir.podSettings" . | nindent 6 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      # Lets running reconciliations finish.
      terminationGracePeriodSeconds: 30
      containers:
        - name: operator
          {{- include "weir.containerSettings" . | nindent 10 }}
          args:
            - run
            - --metrics-address=0.0.0.0:8080
            - --leader-election
            - --lease-name={{ include "weir.name" . }}
            - --lease-namespace={{ .Release.Namespace }}
            - --job-image={{ include "weir.image" . }}
            - --broker-image={{ .Values.brokerImage | default (include "weir.image" .) }}
            - --bridge-image={{ .Values.bridgeImage | default (printf "%s-bridge:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion | replace "+" "_")) }}
            - --concurrency={{ .Values.concurrency }}
            - --log-level={{ .Values.logLevel }}
            {{- with .Values.followOperator }}
            - --follow-operator={{ . }}
            {{- end }}
            {{- if .Values.keepRollback }}
            - --keep-rollback
            {{- end }}
            {{- with .Values.installation }}
            - --installation={{ . }}
            {{- end }}
            {{- with .Values.watchNamespaces }}
            - --watch-namespace={{ join "," . }}
            {{- end }}
            {{- with include "weir.pullSecrets" . }}
            - --image-pull-secrets={{ . }}
            {{- end }}
            {{- if .Values.platformIds }}
            - --platform-ids
            {{- end }}
            {{- with .Values.extraArgs }}{{- toYaml . | nindent 12 }}{{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            {{- with .Values.extraEnv }}{{- toYaml . | nindent 12 }}{{- end }}
          ports:
            - {name: metrics, containerPort: 8080}
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 7
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "weir.selector" . | nindent 14 }}
        {{- end }}
