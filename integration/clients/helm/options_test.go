package helm_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	helm "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/engine"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/yaml"
)

// everything returns values that turn every option on, with those of the page where it has some.
func everything(t *testing.T) string {
	return block(t, "certManager") + block(t, "autoUnseal") + block(t, "serviceMonitor") + `
openshift: true
service: {type: LoadBalancer, annotations: {for: service}}
commonLabels: {team: keys}
commonAnnotations: {owner: ann}
podLabels: {for: pod}
podAnnotations: {for: pod}
extraVolumes: [{name: cas, configMap: {name: cas}}]
extraVolumeMounts: [{name: cas, mountPath: /cas}]
`
}

// same compares a part of an object with its YAML.
func same(t *testing.T, got any, want string) {
	t.Helper()
	encoded, err := json.Marshal(got)
	check(t, err)
	var a, b any
	check(t, yaml.Unmarshal(encoded, &a))
	check(t, yaml.Unmarshal([]byte(want), &b))
	if !reflect.DeepEqual(a, b) {
		t.Errorf("got %s, want %s", encoded, want)
	}
}

// variable returns every value that the pods have for a variable.
func variable(set *apps.StatefulSet, name string) (values []string) {
	for _, e := range set.Spec.Template.Spec.Containers[0].Env {
		if e.Name == name {
			values = append(values, e.Value)
		}
	}
	return values
}

// The port follows a setting in env, which was the only way to serve Vault's API with the chart of release 3.
// Helm 4 rejects a list of variables that has a name twice.
func TestEveryVariableCanBeOverridden(t *testing.T) {
	for _, e := range statefulSet(t, "kms", "").Spec.Template.Spec.Containers[0].Env {
		got := variable(statefulSet(t, "kms", "env: {"+e.Name+": own}"), e.Name)
		if !slices.Equal(got, []string{"own"}) {
			t.Errorf("%s: got %q, want only the given value", e.Name, got)
		}
	}
}

// The patch of an upgrade would otherwise remove both entries.
func TestUpgradeKeepsADuplicateEnvironmentVariable(t *testing.T) {
	const installed = `{"spec": {"template": {"spec": {"containers": [{"name": "sidecar"}, {"name": "lockstep",
		"env": [{"name": "LOCKSTEP_DATA_DIR"}, {"name": "LOCKSTEP_PEERS"}, {"name": "LOCKSTEP_DATA_DIR"}]}]}}}}`
	chart := load(t)
	for _, file := range chart.Templates {
		file.Data = regexp.MustCompile(`lookup .*\)`).ReplaceAllLiteral(file.Data, []byte("fromJson `"+installed+"`"))
	}

	manifest, _, err := renderChart(t, chart, "kms", "env: {LOCKSTEP_DATA_DIR: own, LOCKSTEP_PEERS: own}")
	check(t, err)
	set := find[*apps.StatefulSet](t, objects(t, manifest), "kms")
	same(t, [][]string{variable(set, "LOCKSTEP_DATA_DIR"), variable(set, "LOCKSTEP_PEERS")},
		"[[/var/lib/lockstep/data, own], [own]]")
}

func TestReadinessOutlastsTheHandshakeQueue(t *testing.T) {
	p := statefulSet(t, "kms", "").Spec.Template.Spec.Containers[0].ReadinessProbe
	if leaves := p.PeriodSeconds + p.FailureThreshold*p.TimeoutSeconds; p.TimeoutSeconds <= 8 || leaves > 20 {
		t.Errorf("got a timeout of %d s, and a frozen pod leaves after %d s", p.TimeoutSeconds, leaves)
	}
}

func TestVaultPort(t *testing.T) {
	const service = "[{name: vault, port: 8400, targetPort: vault}]"
	for env, want := range map[string][3]string{
		"":                                   {"[':8400']", "[{name: vault, containerPort: 8400}]", service},
		"LOCKSTEP_VAULT_LISTEN: '[::]:8500'": {"['[::]:8500']", "[{name: vault, containerPort: 8500}]", service},
		"LOCKSTEP_VAULT_LISTEN: ''":          {"['']", "[]", "[]"},
		"LOCKSTEP_METRICS_LISTEN: ':8400'":   {"null", "[{name: metrics, containerPort: 8400}]", "[]"},
	} {
		all := install(t, "kms", "env: {LOCKSTEP_KMIP_LISTEN: '', "+env+"}")
		set := find[*apps.StatefulSet](t, all, "kms")
		same(t, variable(set, "LOCKSTEP_VAULT_LISTEN"), want[0])
		same(t, set.Spec.Template.Spec.Containers[0].Ports[2:], want[1])
		same(t, find[*core.Service](t, all, "kms").Spec.Ports[1:], want[2])
	}
}

func TestOptions(t *testing.T) {
	all := install(t, "kms", everything(t))
	for _, object := range all {
		m := object.(meta.Object)
		if m.GetLabels()["team"] != "keys" || m.GetAnnotations()["owner"] != "ann" || m.GetLabels()["for"] != "" {
			t.Errorf("%T %s has %v and %v", m, m.GetName(), m.GetLabels(), m.GetAnnotations())
		}
	}
	set := find[*apps.StatefulSet](t, all, "kms")
	pod := set.Spec.Template
	same(t, pod.ObjectMeta, "{labels: {app: kms, team: keys, for: pod}, annotations: {owner: ann, for: pod}}")
	same(t, pod.Spec.SecurityContext,
		"{runAsNonRoot: true, fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}")
	same(t, pod.Spec.Volumes[1:], "[{name: cas, configMap: {name: cas}}]")
	same(t, pod.Spec.Containers[0].VolumeMounts[3:], "[{name: cas, mountPath: /cas}]")
	same(t, variable(set, "LOCKSTEP_AUTO_UNSEAL"), "['aws-kms:alias/unseal']")
	account := find[*core.ServiceAccount](t, all, pod.Spec.ServiceAccountName)
	same(t, account.Annotations["eks.amazonaws.com/role-arn"], "arn:aws:iam::111122223333:role/lockstep")
	service := find[*core.Service](t, all, "kms")
	same(t, []any{service.Spec.Type, service.Annotations["for"]}, "[LoadBalancer, service]")

	set = statefulSet(t, "kms", "{serviceAccount: {name: mine}, autoUnseal: {keySecret: key}}")
	pod = set.Spec.Template
	same(t, pod.Spec.ServiceAccountName, "mine")
	same(t, variable(set, "LOCKSTEP_AUTO_UNSEAL"), "['file:/unseal/unseal.key']")
	same(t, pod.Spec.Containers[0].VolumeMounts[3], "{name: unseal, mountPath: /unseal, readOnly: true}")
	same(t, pod.Spec.Volumes[1],
		"{name: unseal, secret: {secretName: key, defaultMode: 0440, items: [{key: unseal.key, path: unseal.key}]}}")
}

func TestMetricsAndPolicy(t *testing.T) {
	all := install(t, "kms", block(t, "serviceMonitor"))
	same(t, variable(find[*apps.StatefulSet](t, all, "kms"), "LOCKSTEP_METRICS_LISTEN"), "[':9200']")
	port := find[*core.Service](t, all, "kms-nodes").Spec.Ports[4]
	same(t, port.Port, "9200")
	monitor := find[*unstructured.Unstructured](t, all, "kms")
	same(t, monitor.GetLabels(), "{app: kms, release: prometheus}")
	same(t, monitor.Object["spec"], `{selector: {matchLabels: {app: kms}}, endpoints: [{port: `+port.Name+`,
		interval: 15s, relabelings: [{action: replace, targetLabel: job, replacement: lockstep/kms/kms},
		{action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}]}]}`)
	same(t, find[*networking.NetworkPolicy](t, all, "kms").Spec, `
podSelector: {matchLabels: {app: kms}}
policyTypes: [Ingress]
ingress:
  - ports: [{port: 8200}, {port: 8300}]
    from: [podSelector: {matchLabels: {app: kms}}]
  - ports: [{port: 8200}, {port: 8400}, {port: 5696}]
    from: [namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}]
  - ports: [{port: 9200}]
    from: [namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}]
`)
}

// TestCertManager follows each file that a pod's settings name to the Certificate that fills it.
func TestCertManager(t *testing.T) {
	all := install(t, "kms", block(t, "certManager")+"nodes: 5")
	set := find[*apps.StatefulSet](t, all, "kms")
	specs := map[string]map[string]any{} // by the file and the Secret's key
	for _, source := range set.Spec.Template.Spec.Volumes[0].Projected.Sources {
		spec := find[*unstructured.Unstructured](t, all, source.Secret.Name).Object["spec"].(map[string]any)
		same(t, spec["secretName"], source.Secret.Name)
		for _, item := range source.Secret.Items {
			specs["/certs/"+item.Path+" "+item.Key] = spec
		}
	}
	for i := range 5 {
		node := fmt.Sprint("kms-", i)
		spec := func(setting, key string) map[string]any {
			return specs[strings.ReplaceAll(variable(set, "LOCKSTEP_"+setting)[0], "$(LOCKSTEP_NAME)", node)+" "+key]
		}
		same(t, spec("PEER_TLS_CA_FILE", "ca.crt")["issuerRef"], "{name: lockstep-ca, kind: Issuer}")
		for file, key := range map[string]string{"CERT_FILE": "tls.crt", "KEY_FILE": "tls.key"} {
			peer := spec("PEER_TLS_"+file, key)
			same(t, peer["uris"], "['lockstep://node/"+node+"']")
			same(t, peer["usages"], "[digital signature, server auth, client auth]")
			same(t, peer["privateKey"], "{algorithm: ECDSA, size: 256, rotationPolicy: Never}")
			api := spec("API_TLS_"+file, key)
			same(t, api["ipAddresses"], "[127.0.0.1]")
			same(t, api["dnsNames"], "[kms, kms.kms, kms.kms.svc, kms.kms.svc.cluster.local, localhost, "+
				"kms.example.com, "+node+".kms-nodes]")
		}
	}
}

// Kubernetes refuses an upgrade that changes these fields. They are written here as release 3 installed them.
func TestUpgradeKeepsImmutableFields(t *testing.T) {
	const claim = `{metadata: {name: %s}, status: {},
		spec: {accessModes: [ReadWriteOncePod], resources: {requests: {storage: %s}}}}`
	for _, values := range []string{"", everything(t)} {
		spec := statefulSet(t, "kms", values).Spec
		same(t, []any{spec.Selector, spec.ServiceName, spec.PodManagementPolicy},
			"[matchLabels: {app: kms}, kms-nodes, Parallel]")
		same(t, spec.VolumeClaimTemplates, fmt.Sprintf("["+claim+", "+claim+"]", "data", "10Gi", "audit", "50Gi"))
	}
}

// 'helm upgrade --reuse-values' takes the defaults of the installed chart, which lack the newer values.
func TestUpgradeWithReusedValues(t *testing.T) {
	release3 := strings.Fields("image imagePullSecrets nodes certificatesSecret env envFrom resources storage " +
		"nodeSelector tolerations")
	for _, values := range []string{"", everything(t), "{certManager: {issuerRef: {name: a}}, " +
		"serviceAccount: {create: true}, networkPolicy: {enabled: true}, autoUnseal: {keySecret: a}}"} {
		chart := load(t)
		maps.DeleteFunc(chart.Values, func(name string, _ any) bool { return !slices.Contains(release3, name) })
		got, _, err := renderChart(t, chart, "kms", values)
		check(t, err)
		if !reflect.DeepEqual(objects(t, got), install(t, "kms", values)) {
			t.Errorf("the upgrade differs from an installation:\n%s", got)
		}
	}
}

func TestSubchart(t *testing.T) {
	for _, condition := range []string{"keys.enabled", ""} {
		for _, enabled := range []bool{true, false} {
			child := load(t)
			parent := &helm.Chart{Metadata: &helm.Metadata{APIVersion: "v2", Name: "shop", Version: "1.0.0",
				Dependencies: []*helm.Dependency{
					{Name: child.Name(), Version: child.Metadata.Version, Alias: "keys", Condition: condition}}}}
			parent.AddDependency(child)
			values := fmt.Sprintf("keys:\nenabled: %t\nfullnameOverride: kms\n%s", enabled, everything(t))
			values = "global: {domain: example.com}\n" + strings.ReplaceAll(values, "\n", "\n  ")
			got, notes, err := renderChart(t, parent, "shop", values)
			check(t, err)
			if enabled && !reflect.DeepEqual(objects(t, got), install(t, "kms", everything(t))) ||
				!enabled && got+notes != "" {
				t.Errorf("with the condition %q and enabled: %t:\n%s%s", condition, enabled, got, notes)
			}
		}
	}
}

// A pod has no identity with which to list the members, so 'health --all' needs the address of each.
func TestUpgradeNotesNameEveryPod(t *testing.T) {
	chart := load(t)
	values, err := util.ToRenderValues(chart, nil, common.ReleaseOptions{Name: "a", IsUpgrade: true}, nil)
	check(t, err)
	files, err := engine.Render(chart, values)
	check(t, err)
	const want = "health --all --addr https://a-0.a-nodes:8200,https://a-1.a-nodes:8200,https://a-2.a-nodes:8200\n"
	if notes := files["lockstep/templates/NOTES.txt"]; !strings.Contains(notes, want) {
		t.Error(notes)
	}
}
