{{- if and (include "lockstep.enabled" .) (.Values.serviceAccount).create }}
{{- $name := include "lockstep.serviceAccount" . -}}
# The account has no role, because nodes never call Kubernetes. It identifies them to a cloud provider.
apiVersion: v1
kind: ServiceAccount
metadata: {{ include "lockstep.metadata" (dict "root" . "name" $name "annotations" .Values.serviceAccount.annotations) }}
automountServiceAccountToken: false
{{- end }}
