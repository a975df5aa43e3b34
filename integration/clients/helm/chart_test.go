// Package helm_test checks the chart with Helm's own library, and its objects with Kubernetes' own types.
package helm_test

import (
	"bufio"
	"cmp"
	"errors"
	"io"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	helm "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/lint"
	"helm.sh/helm/v4/pkg/chart/v2/lint/support"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	chartutil "helm.sh/helm/v4/pkg/chart/v2/util"
	"helm.sh/helm/v4/pkg/engine"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

const (
	root     = "../../../"
	chartDir = root + "deploy/helm/lockstep"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(root + name)
	check(t, err)
	return string(text)
}

// block returns the first code block of the Kubernetes page that contains text.
func block(t *testing.T, text string) string {
	t.Helper()
	return new(cluster.Cluster).Manual(t, "deploy/containers.md").Block(text)
}

// load reads the chart. LOCKSTEP_TEST_CHART names a packed one to use instead of the source.
func load(t *testing.T) *helm.Chart {
	t.Helper()
	chart, err := loader.Load(cmp.Or(os.Getenv("LOCKSTEP_TEST_CHART"), chartDir))
	check(t, err)
	return chart
}

// render returns the manifest and the notes of 'helm install'.
func render(t *testing.T, release, values string) (manifest, notes string, err error) {
	t.Helper()
	return renderChart(t, load(t), release, values)
}

func renderChart(t *testing.T, chart *helm.Chart, release, values string) (manifest, notes string, err error) {
	t.Helper()
	given, err := common.ReadValues([]byte(values))
	check(t, err)
	check(t, chartutil.ProcessDependencies(chart, given))
	options := common.ReleaseOptions{Name: release, Namespace: "kms", IsInstall: true}
	all, err := util.ToRenderValues(chart, given, options, common.DefaultCapabilities)
	if err != nil {
		return "", "", err
	}
	files, err := engine.Render(chart, all)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if text := strings.TrimSpace(files[name]); strings.HasSuffix(name, "NOTES.txt") {
			notes = text
		} else if text != "" {
			manifest += "---\n" + strings.TrimPrefix(text, "---\n") + "\n"
		}
	}
	return manifest, notes, err
}

// objects decodes a manifest, and fails on unknown or repeated fields as the API server does. The kinds that
// cert-manager and the Prometheus Operator define stay unstructured.
func objects(t *testing.T, manifest string) (all []runtime.Object) {
	t.Helper()
	decoder := serializer.NewCodecFactory(scheme.Scheme, serializer.EnableStrict).UniversalDeserializer()
	for documents := yaml.NewYAMLReader(bufio.NewReader(strings.NewReader(manifest))); ; {
		document, err := documents.Read()
		if errors.Is(err, io.EOF) {
			return all
		}
		check(t, err)
		object, _, err := decoder.Decode(document, nil, nil)
		if runtime.IsNotRegisteredError(err) {
			custom := new(unstructured.Unstructured)
			check(t, yaml.UnmarshalStrict(document, &custom.Object))
			switch custom.GetAPIVersion() + " " + custom.GetKind() {
			case "cert-manager.io/v1 Certificate", "monitoring.coreos.com/v1 ServiceMonitor":
				all = append(all, custom)
				continue
			}
		}
		check(t, err)
		all = append(all, object)
	}
}

// install returns the objects of a release.
func install(t *testing.T, release, values string) []runtime.Object {
	t.Helper()
	manifest, _, err := render(t, release, values)
	check(t, err)
	return objects(t, manifest)
}

// find returns the object of a type and a name.
func find[T meta.Object](t *testing.T, all []runtime.Object, name string) (none T) {
	t.Helper()
	for _, object := range all {
		if found, ok := object.(T); ok && found.GetName() == name {
			return found
		}
	}
	t.Fatalf("there is no %T %s", none, name)
	return none
}

func statefulSet(t *testing.T, release, values string) *apps.StatefulSet {
	t.Helper()
	return find[*apps.StatefulSet](t, install(t, release, values), release)
}

func TestChartIsTheManifest(t *testing.T) {
	manifest, notes, err := render(t, "lockstep", "")
	check(t, err)
	got, want := objects(t, manifest), objects(t, read(t, "deploy/kubernetes.yaml"))
	if len(want) != 4 || !reflect.DeepEqual(got, want) {
		t.Errorf("the chart differs from deploy/kubernetes.yaml:\n%s", manifest)
	}
	for line := range strings.Lines(block(t, "operator init")) {
		if !strings.Contains(notes, line) {
			t.Errorf("the notes lack the page's command %s%s", line, notes)
		}
	}
}

func TestNotesScheduleBackups(t *testing.T) {
	_, notes, err := render(t, "lockstep", "")
	check(t, err)
	_, advised, _ := strings.Cut(notes, "'helm upgrade':\n\n")
	advised, _, _ = strings.Cut(advised, "\n\n")
	if !strings.Contains(notes, "No backups are scheduled") {
		t.Error(notes)
	}
	for _, values := range []string{advised, block(t, "envFrom")} {
		manifest, notes, err := render(t, "lockstep", values)
		check(t, err)
		if strings.Contains(notes, "backups are scheduled") || !strings.Contains(manifest, "BACKUP_SCHEDULE") {
			t.Errorf("with %s: %s", values, notes)
		}
	}
}

func TestLint(t *testing.T) {
	for _, message := range lint.RunAll(chartDir, nil, "kms").Messages {
		if message.Severity > support.InfoSev {
			t.Error(message)
		}
	}
}

// Two releases can share a namespace only if no name of the default release is left.
func TestReleaseNamesEverything(t *testing.T) {
	for _, values := range []string{"", everything(t)} {
		want, _, err := render(t, "lockstep", values)
		check(t, err)
		got, _, err := render(t, "other", values)
		check(t, err)
		for _, name := range []string{"lockstep-0", "lockstep-nodes", "lockstep-certs", `"lockstep"`, "app: lockstep"} {
			if strings.Contains(got, name) {
				t.Errorf("the release 'other' has %s", name)
			}
		}
		if strings.ReplaceAll(got, "other", "lockstep") != strings.ReplaceAll(want, "other", "lockstep") {
			t.Errorf("the release's name changes more than names:\n%s", got)
		}
	}
}

func TestValues(t *testing.T) {
	set := statefulSet(t, "kms", block(t, "envFrom")+`
nodes: 5
image: {repository: registry.example.com/kms, tag: "1.3"}
imagePullSecrets: [{name: pull}]
certificatesSecret: mine
resources: {limits: {memory: 4Gi}}
storage: {accessMode: ReadWriteOnce, audit: {size: 1Ti, className: cheap}}
nodeSelector: {pool: kms}
tolerations: [{key: kms, operator: Exists}]
`)
	pod, claims := set.Spec.Template.Spec, set.Spec.VolumeClaimTemplates
	c := pod.Containers[0]
	has := func(name, value string) bool { return slices.Contains(c.Env, core.EnvVar{Name: name, Value: value}) }
	for value, ok := range map[string]bool{
		"nodes": *set.Spec.Replicas == 5 && has("LOCKSTEP_PEERS", "kms-0=kms-0.kms-nodes:8300,"+
			"kms-1=kms-1.kms-nodes:8300,kms-2=kms-2.kms-nodes:8300,"+
			"kms-3=kms-3.kms-nodes:8300,kms-4=kms-4.kms-nodes:8300"),
		"image":              c.Image == "registry.example.com/kms:1.3",
		"imagePullSecrets":   pod.ImagePullSecrets[0].Name == "pull",
		"certificatesSecret": pod.Volumes[0].Secret.SecretName == "mine",
		"env":                has("LOCKSTEP_BACKUP_SCHEDULE", "24h"),
		"envFrom":            c.EnvFrom[0].SecretRef.Name == "lockstep-backup",
		"resources":          c.Resources.Limits.Memory().String() == "4Gi",
		"accessMode":         claims[0].Spec.AccessModes[0] == core.ReadWriteOnce,
		"className":          claims[0].Spec.StorageClassName == nil && *claims[1].Spec.StorageClassName == "cheap",
		"size":               claims[1].Spec.Resources.Requests.Storage().String() == "1Ti",
		"nodeSelector":       pod.NodeSelector["pool"] == "kms",
		"tolerations":        pod.Tolerations[0].Key == "kms",
	} {
		if !ok {
			t.Errorf("the value %s has no effect", value)
		}
	}
}

// A mistyped value must not be ignored, and one node would leave a cluster of three without its majority.
func TestWrongValuesAreRefused(t *testing.T) {
	for values, named := range map[string]string{
		"nodes: 1":                            "nodes",
		"replicas: 5":                         "replicas",
		"storage: {data: {class: fast}}":      "class",
		"storage: {data: null}":               "data",
		"env: {LOCKSTEP_METRICS_KEYS: 1e+06}": "LOCKSTEP_METRICS_KEYS",

		"podLabels: {app: mine}":                                                "app",
		"fullnameOverride: My_KMS":                                              "fullnameOverride",
		"serviceAccount: {annotations: {a: b}}":                                 "serviceAccount.create",
		"autoUnseal: {provider: 'file:/a', keySecret: b}":                       "only one",
		"certManager: {issuerRef: {kind: Issuer}}":                              "name",
		"certManager: {dnsNames: [a]}":                                          "issuerRef",
		"{certManager: {issuerRef: {name: a}}, certificatesSecret: b}":          "only one",
		"{serviceMonitor: {enabled: true}, networkPolicy: {enabled: true}}":     "metricsFrom",
		"{serviceMonitor: {enabled: true}, env: {LOCKSTEP_METRICS_LISTEN: ''}}": "needs a port",
	} {
		if _, _, err := render(t, "lockstep", values); err == nil || !strings.Contains(err.Error(), named) {
			t.Errorf("%s: %v", values, err)
		}
	}
}
