{{- if and (include "lockstep.enabled" .) (.Values.serviceMonitor).enabled }}
{{- if not (include "lockstep.metricsPort" .) }}
{{- fail "serviceMonitor needs a port. Remove env.LOCKSTEP_METRICS_LISTEN, or set it to an address such as :9200." }}
{{- end }}
{{- $name := include "lockstep.name" . -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{ include "lockstep.metadata" (dict "root" . "name" $name "labels" .Values.serviceMonitor.labels) }}
spec:
  selector:
    matchLabels: {{ include "lockstep.selector" . }}
  endpoints:
    # Only the nodes' Service has this port, and it lists sealed pods too.
    - port: metrics
      interval: 15s
      relabelings:
        # The alert rules expect one job per cluster, with a name that begins with lockstep.
        - {action: replace, targetLabel: job, replacement: lockstep/{{ .Release.Namespace }}/{{ $name }}}
        # A pod's address changes at each restart, and its name does not.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
