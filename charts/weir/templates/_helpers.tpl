{{- define "weir.name" -}}
{{- if .Values.fullnameOverride }}{{ .Values.fullnameOverride | trunc 50 | trimSuffix "-" }}
{{- else if .Values.nameOverride }}{{ printf "%s-%s" .Release.Name .Values.nameOverride | trunc 50 | trimSuffix "-" }}
{{- else if contains "weir" .Release.Name }}{{ .Release.Name | trunc 50 | trimSuffix "-" }}{{ else }}{{ printf "%s-weir" .Release.Name | trunc 50 | trimSuffix "-" }}{{ end }}
{{- end }}

{{- define "weir.selector" -}}
app.kubernetes.io/name: weir
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: operator
{{- end }}

{{- /* Flux appends +HASH to versions, which a label value may not contain. */}}
{{- define "weir.labelValue" -}}
{{ regexReplaceAll "[-_.]+$" (. | replace "+" "_" | trunc 63) "" }}
{{- end }}

{{- define "weir.labels" -}}
{{- $own := include "weir.selector" . | fromYaml }}
{{- $_ := set $own "app.kubernetes.io/instance" .Release.Name }}
{{- $_ = set $own "app.kubernetes.io/version" (include "weir.labelValue" .Chart.AppVersion) }}
{{- $_ = set $own "app.kubernetes.io/managed-by" .Release.Service }}
{{- $_ = set $own "helm.sh/chart" (include "weir.labelValue" (printf "%s-%s" .Chart.Name .Chart.Version)) }}
{{- merge $own (.Values.commonLabels | default dict) | toYaml }}
{{- end }}

{{- /* For a list of the root context and the component. The user's labels cannot replace those that select pods. */}}
{{- define "weir.podLabels" -}}
{{- $root := first . }}
{{- $own := dict "app.kubernetes.io/name" "weir" "app.kubernetes.io/instance" $root.Release.Name "app.kubernetes.io/component" (last .) }}
{{- merge $own $root.Values.podLabels ($root.Values.commonLabels | default dict) | toYaml }}
{{- end }}

{{- /* The names of imagePullSecrets and global.imagePullSecrets, separated by commas. */}}
{{- define "weir.pullSecrets" -}}
{{- $names := list }}
{{- range concat .Values.imagePullSecrets ((.Values.global).imagePullSecrets | default list) }}
{{- if kindIs "string" . }}{{ $names = append $names . }}{{ else }}{{ $names = append $names .name }}{{ end }}
{{- end }}
{{- $names | uniq | join "," }}
{{- end }}

{{- /* What the pods of the operator and of the uninstall Job have in common. */}}
{{- define "weir.podSettings" -}}
serviceAccountName: {{ include "weir.serviceAccount" . }}
{{- with include "weir.pullSecrets" . }}
imagePullSecrets:
  {{- range splitList "," . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- $context := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if not .Values.platformIds }}
{{- $context = merge $context (dict "runAsUser" 65532 "runAsGroup" 65532) }}
{{- end }}
securityContext: {{- include "weir.overlay" (list $context .Values.podSecurityContext) | nindent 2 }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.extraVolumes }}
volumes: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- /* The same for their containers. */}}
{{- define "weir.containerSettings" -}}
image: {{ include "weir.image" . }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
command: [/usr/bin/weir-operator]
{{- $context := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
securityContext: {{- include "weir.overlay" (list $context .Values.securityContext) | nindent 2 }}
resources: {{- toYaml .Values.resources | nindent 2 }}
{{- with .Values.extraEnvFrom }}
envFrom: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.extraVolumeMounts }}
volumeMounts: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- /* For a list of two maps: the first, with each field of the second in place of its own. Null removes a field. */}}
{{- define "weir.overlay" -}}
{{- $result := first . }}
{{- range $key, $value := last . }}
{{- if kindIs "invalid" $value }}{{ $_ := unset $result $key }}{{ else }}{{ $_ := set $result $key $value }}{{ end }}
{{- end }}
{{- toYaml $result }}
{{- end }}

{{- define "weir.serviceAccount" -}}
{{- if .Values.serviceAccount.create }}{{ .Values.serviceAccount.name | default (include "weir.name" .) }}{{ else }}{{ .Values.serviceAccount.name | default "default" }}{{ end }}
{{- end }}

{{- define "weir.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion | replace "+" "_" }}{{ with .Values.image.digest }}@{{ . }}{{ end }}
{{- end }}
