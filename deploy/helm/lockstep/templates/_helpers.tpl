{{- /*
'helm upgrade --reuse-values' replaces values.yaml with that of the installed chart. So the templates treat a missing
value like its default, and write (.Values.group).name, which tolerates a missing group.
*/ -}}

{{- define "lockstep.enabled" }}{{ if ne (toString .Values.enabled) "false" }}true{{ end }}{{ end }}

{{- define "lockstep.name" }}{{ .Values.fullnameOverride | default .Release.Name }}{{ end }}

{{- /* The selector takes no label from the values, because Kubernetes refuses to change that of a StatefulSet. */ -}}
{{- define "lockstep.selector" }}{{ dict "app" (include "lockstep.name" .) | toJson }}{{ end }}

{{- /* lockstep.metadata takes the root, and the object's own name, labels and annotations where it has them. */ -}}
{{- define "lockstep.metadata" }}
{{- $values := .root.Values }}
{{- $selector := include "lockstep.selector" .root | fromJson }}
{{- $metadata := pick . "name" }}
{{- $_ := merge $selector (.labels | default dict) ($values.commonLabels | default dict) | set $metadata "labels" }}
{{- with merge (dict) (.annotations | default dict) ($values.commonAnnotations | default dict) }}
{{- $_ := set $metadata "annotations" . }}
{{- end }}
{{- toJson $metadata }}
{{- end }}

{{- define "lockstep.serviceAccount" }}
{{- with .Values.serviceAccount }}
{{- if and .annotations (not .create) }}
{{- fail "serviceAccount.annotations needs serviceAccount.create: true. Annotate an existing account with kubectl." }}
{{- end }}
{{- if .name }}{{ .name }}{{ else if .create }}{{ include "lockstep.name" $ }}{{ end }}
{{- end }}
{{- end }}

{{- /* lockstep.env is the value env, with the settings that other values imply. A variable may occur only once. */ -}}
{{- define "lockstep.env" }}
{{- $given := .Values.env | default dict }}
{{- $env := dict "LOCKSTEP_KMIP_LISTEN" ":5696" }}
{{- if not (get $given "LOCKSTEP_METRICS_LISTEN" | hasSuffix ":8400") }}
{{- $_ := set $env "LOCKSTEP_VAULT_LISTEN" ":8400" }}
{{- end }}
{{- if (.Values.serviceMonitor).enabled }}
{{- $_ := set $env "LOCKSTEP_METRICS_LISTEN" ":9200" }}
{{- end }}
{{- with .Values.autoUnseal }}
{{- if gt (list .provider .keySecret $given.LOCKSTEP_AUTO_UNSEAL | compact | len) 1 }}
{{- fail "Set only one of autoUnseal.provider, autoUnseal.keySecret and env.LOCKSTEP_AUTO_UNSEAL." }}
{{- else if or .provider .keySecret }}
{{- $_ := set $env "LOCKSTEP_AUTO_UNSEAL" (.provider | default "file:/unseal/unseal.key") }}
{{- end }}
{{- end }}
{{- range $variable, $value := $given }}
{{- $_ := set $env $variable $value }}
{{- end }}
{{- toJson $env }}
{{- end }}

{{- /* These ports are empty if the nodes do not listen there. */ -}}
{{- define "lockstep.vaultPort" }}
{{- get (include "lockstep.env" . | fromJson) "LOCKSTEP_VAULT_LISTEN" | regexFind "[1-9][0-9]*$" }}
{{- end }}
{{- define "lockstep.kmipPort" }}
{{- get (include "lockstep.env" . | fromJson) "LOCKSTEP_KMIP_LISTEN" | regexFind "[1-9][0-9]*$" }}
{{- end }}
{{- define "lockstep.metricsPort" }}
{{- get (include "lockstep.env" . | fromJson) "LOCKSTEP_METRICS_LISTEN" | regexFind "[1-9][0-9]*$" }}
{{- end }}
