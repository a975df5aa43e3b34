{{- if and (include "lockstep.enabled" .) (.Values.networkPolicy).enabled }}
{{- $name := include "lockstep.name" . }}
{{- $metrics := include "lockstep.metricsPort" . -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{ include "lockstep.metadata" (dict "root" . "name" $name) }}
spec:
  podSelector:
    matchLabels: {{ include "lockstep.selector" . }}
  # Egress is not restricted, because the chart does not know the buckets, issuers and key stores.
  policyTypes: [Ingress]
  ingress:
    # Commands inside a pod also call the API of its peers.
    - ports: [{port: 8200}, {port: 8300}]
      from:
        - podSelector:
            matchLabels: {{ include "lockstep.selector" . }}
    - ports:
        - port: 8200
        {{- with include "lockstep.vaultPort" . }}
        - port: {{ . }}
        {{- end }}
        {{- with include "lockstep.kmipPort" . }}
        - port: {{ . }}
        {{- end }}
      {{- with .Values.networkPolicy.clientsFrom }}
      from: {{ toJson . }}
      {{- end }}
    {{- if and $metrics .Values.networkPolicy.metricsFrom }}
    - ports: [{port: {{ $metrics }}}]
      from: {{ toJson .Values.networkPolicy.metricsFrom }}
    {{- else if $metrics }}
    {{- fail "The NetworkPolicy would block Prometheus from reading the metrics. Add Prometheus to networkPolicy.metricsFrom." }}
    {{- end }}
{{- end }}
