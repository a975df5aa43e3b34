// Package sdk tests the Go, Python and JavaScript clients against the same rules.
package sdk

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/fakedns"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms"
)

const goDriver = "go-driver" // the argument that makes the test binary a driver

var (
	sdks      = []string{"python", "javascript"}
	languages = []string{"go", "python", "javascript"}
)

func TestMain(m *testing.M) {
	if slices.Contains(os.Args, goDriver) {
		if err := driveGo(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}

	need.CleanEnvironment()
	_ = flag.Set("test.parallel", "12") // The tests mostly wait.
	status := m.Run()
	testcluster.RemoveBinary()
	os.Exit(status)
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// order is one call. The Go driver uses Name and Variable instead of Method and Path.
type order struct {
	Name     string `json:"name"`
	Variable string `json:"variable"`
	Method   string `json:"method"`
	Path     string `json:"path"`
	Body     any    `json:"body,omitempty"`
}

type result struct {
	Response  json.RawMessage `json:"response"`
	Code      kms.Code        `json:"code"`
	Status    int             `json:"status"`
	RequestID string          `json:"request_id"`
	Message   string          `json:"message"`
}

var pathVariable = regexp.MustCompile(`{\w+}`)

func routeOf(name string) wire.Route {
	routes := wire.Routes()
	return routes[slices.IndexFunc(routes, func(rt wire.Route) bool { return rt.Name == name })]
}

// to returns an order for the named route. variable is the key, secret or other name in its path.
func to(name, variable string, body any) order {
	rt := routeOf(name)
	path := pathVariable.ReplaceAllLiteralString(rt.Path, url.PathEscape(variable))
	return order{name, variable, rt.Method, path, body}
}

func encrypt() order { return to("Encrypt", "alias/app", map[string]any{"plaintext": []byte("text")}) }

func putSecret(name string) order {
	return to("PutSecret", name, map[string]any{"value": []byte(`{"a":1}`)})
}

// driver is a process with one client.
type driver struct {
	t       *testing.T
	orders  *json.Encoder
	results *json.Decoder
}

// command returns an interpreter that finds the client of its language, and has only the given LOCKSTEP_ variables.
func command(t *testing.T, language string, env []string, args ...string) *exec.Cmd {
	source, err := filepath.Abs("../../sdk")
	check(t, err)
	check(t, launch.DependOn(source, "testdata"))

	program := os.Args[0]
	if language != "go" {
		program = need.Program(t, map[string]string{"python": "python3", "javascript": "node"}[language])
	}
	if language == "python" {
		program = modernPython(t)
	}
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Env = slices.Concat(launch.Environ(), env,
		[]string{"PYTHONPATH=" + filepath.Join(source, "python"), "PYTHONDONTWRITEBYTECODE=1"})
	return cmd
}

var suitablePython = sync.OnceValue(func() string {
	for _, program := range []string{"python3", "/usr/bin/python3"} {
		if exec.Command(program, "-c", "import sys, cryptography; sys.exit(sys.version_info < (3, 10))").Run() == nil {
			return program
		}
	}
	return ""
})

func modernPython(t *testing.T) string {
	if suitablePython() == "" {
		need.Missing(t, "Python 3.10 with cryptography is missing (apt-get install python3-cryptography)")
	}
	return suitablePython()
}

func startDriver(t *testing.T, language string, env ...string) *driver {
	script := map[string]string{"go": goDriver, "python": "testdata/driver.py", "javascript": "testdata/driver.mjs"}
	cmd := command(t, language, env, script[language])
	cmd.Stderr = t.Output()
	in, err := cmd.StdinPipe()
	check(t, err)
	out, err := cmd.StdoutPipe()
	check(t, err)

	check(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // The end of the test kills it.
	return &driver{t, json.NewEncoder(in), json.NewDecoder(out)}
}

// callAll makes calls concurrently.
func (d *driver) callAll(orders ...order) (results []result) {
	d.t.Helper()
	check(d.t, d.orders.Encode(orders))
	check(d.t, d.results.Decode(&results))
	return results
}

// want makes calls concurrently, and returns the first result. Each must end with the code, or succeed if that is "".
func (d *driver) want(code kms.Code, orders ...order) result {
	d.t.Helper()
	results := d.callAll(orders...)
	for i, r := range results {
		if r.Code != code {
			d.t.Fatalf("%s ended with %q, want %q: %s", orders[i].Path, r.Code, code, r.Message)
		}
	}
	return results[0]
}

// inEach runs a parallel subtest for each language.
func inEach(t *testing.T, languages []string, test func(t *testing.T, language string)) {
	for _, language := range languages {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			test(t, language)
		})
	}
}

func driveGo() error {
	if ms, err := strconv.Atoi(os.Getenv(slowLookups)); err == nil {
		fakedns.Set(lookedUpHost, func() []netip.Addr {
			if ms == 0 {
				select {}
			}
			<-time.After(time.Duration(ms) * time.Millisecond)
			return []netip.Addr{netip.MustParseAddr("127.0.0.1")}
		})
	}

	c, err := client.FromEnv()
	if err != nil {
		return err
	}

	for in := json.NewDecoder(os.Stdin); in.More(); {
		var orders []order
		if err := in.Decode(&orders); err != nil {
			return err
		}

		results := make([]result, len(orders))
		var calls sync.WaitGroup
		for i, o := range orders {
			calls.Go(func() { results[i] = callGo(c, o) })
		}
		calls.Wait()

		if err := json.NewEncoder(os.Stdout).Encode(results); err != nil {
			return err
		}
	}
	return nil
}

func callGo(c *client.Client, o order) (r result) {
	request := reflect.New(routeOf(o.Name).Request)
	body, _ := json.Marshal(o.Body)
	if err := json.Unmarshal(body, request.Interface()); err != nil {
		panic(err)
	}
	for field, value := range request.Elem().Fields() {
		if field.Tag.Get("path") != "" {
			value.SetString(o.Variable)
		}
	}

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	out := reflect.ValueOf(c).MethodByName(o.Name).Call([]reflect.Value{reflect.ValueOf(ctx), request})
	err, _ := out[1].Interface().(error)
	if err == nil {
		r.Response, _ = json.Marshal(out[0].Interface())
		return r
	}

	r = result{Code: kms.CodeOf(err), Message: err.Error()}
	if e, ok := errors.AsType[*client.Error](err); ok {
		r.Status = e.Status
		r.RequestID = e.RequestID
	}
	return r
}
