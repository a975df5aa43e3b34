{{- if and (include "lockstep.enabled" .) (.Values.certManager).issuerRef }}
{{- if .Values.certificatesSecret }}
{{- fail "Set only one of certificatesSecret and certManager.issuerRef." }}
{{- end }}
{{- $name := include "lockstep.name" . }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $hosts := list $name $service (print $service ".svc") (print $service ".svc.cluster.local") "localhost" }}
{{- $hosts = concat $hosts (.Values.certManager.dnsNames | default list) }}
{{- range until (int .Values.nodes) }}
{{- $node := printf "%s-%d" $name . }}
{{- $host := printf "%s.%s-nodes" $node $name }}
{{- range $use := list "peer" "api" }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{ include "lockstep.metadata" (dict "root" $ "name" (print $node "-" $use)) }}
spec:
  secretName: {{ $node }}-{{ $use }}
  issuerRef: {{ toJson $.Values.certManager.issuerRef }}
  commonName: {{ $node }}
  # Renew well before the alert rules warn, which is 30 days before expiry.
  duration: 2160h
  renewBefore: 1080h
  {{- if eq $use "peer" }}
  # The cluster identifies a node by this key, and rejects a node whose key changed while it was down.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  usages: [digital signature, server auth, client auth]
  uris: ["lockstep://node/{{ $node }}"]
  dnsNames: [{{ $host }}]
  {{- else }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, server auth]
  dnsNames: {{ append $hosts $host | uniq | toJson }}
  ipAddresses: [127.0.0.1]
  {{- end }}
{{- end }}
{{- end }}
{{- else if and (include "lockstep.enabled" .) (.Values.certManager).dnsNames }}
{{- fail "certManager.dnsNames needs certManager.issuerRef." }}
{{- end }}
