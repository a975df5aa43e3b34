// Command compare measures the cost of an encrypt request in Lockstep side by side with the baselines of bench/floor,
// on the same machine at the same time. The targets are:
//
//   - "echo" and "minimal", the baselines;
//   - "lockstep", an encrypt on a follower of a three-node cluster, with Basic authentication, lease check,
//     authorization and audit record;
//   - "sigv4", the same request from a user who signs with SigV4, under a key policy of 10 statements;
//   - "aws door", a signed encrypt through the AWS KMS door;
//   - "batch", 100 items with one encryption context, and "contexts", 100 items with a context each;
//   - "decrypts" and "data keys", the other two batch operations, with one context.
//
// The command builds the programs and starts bench/floor and 'lockstep dev' as separate processes. A bench/load process
// then loads the servers one after another for several rounds. The order rotates, so that drift in the machine's speed
// affects all targets equally. The command prints every round, the medians, and the medians of the ratios within each
// round. The main result is the server's CPU time per request, which includes the node's background work (heartbeats,
// lease polls and gossip).
//
//	go run ./bench/compare
//	go run ./bench/compare -rounds 9 -duration 8s
//	go run ./bench/compare -env-file dev.env   # use a running 'lockstep dev --env-file' cluster
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

// plaintext is 32 bytes in base64. body is the JSON body of an encrypt request, which a target sends unless it has a
// body of its own.
const (
	plaintext         = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
	encryptionContext = `"encryption_context":{"purpose":"bench"}`
	defaultBody       = `{"plaintext":"` + plaintext + `",` + encryptionContext + `}`
)

// options are the command's flags.
type options struct {
	rounds      int
	connections int
	warmUp      time.Duration
	duration    time.Duration
	basePort    int
	envFile     string
}

func main() {
	var o options
	flag.IntVar(&o.rounds, "rounds", 5, "measured rounds")
	flag.IntVar(&o.connections, "connections", 16, "keep-alive connections")
	flag.DurationVar(&o.warmUp, "warm-up", 2*time.Second, "load before each measurement")
	flag.DurationVar(&o.duration, "duration", 5*time.Second, "each measurement")
	flag.IntVar(&o.basePort, "base-port", 28000, "API port of the cluster's first node")
	flag.StringVar(&o.envFile, "env-file", "", "use the running cluster that wrote this file instead of starting one")
	flag.Parse()
	lab.Main("compare", "", func(ctx context.Context, dir string) error { return run(ctx, dir, o) })
}

// run builds the programs, starts them, measures and prints the results. It stops everything that it started before it
// returns.
func run(ctx context.Context, dir string, o options) error {
	if o.rounds < 1 {
		return errors.New("-rounds must be at least 1")
	}
	programs := []string{"bench/floor", "bench/load"}
	if o.envFile == "" {
		programs = append(programs, "cmd/lockstep")
	}
	if err := launch.Build(ctx, dir, programs...); err != nil {
		return err
	}
	floor, address, err := lab.StartListener(ctx, filepath.Join(dir, "floor"))
	if err != nil {
		return err
	}
	defer lab.Stop(floor)
	cluster, err := openCluster(ctx, dir, o)
	if err != nil {
		return err
	}
	defer cluster.Close()
	s, err := prepare(ctx, cluster)
	if err != nil {
		return err
	}
	root := cluster.Root()
	targets := []target{
		{name: "echo", url: "http://" + address + "/v1/keys/k/echo", pid: floor.PID()},
		{name: baselineTarget, url: "http://" + address + "/v1/keys/k/encrypt", pid: floor.PID()},
		{name: "lockstep", url: s.follower.URL + "/v1/keys/" + s.key + "/encrypt", pid: s.follower.PID, credential: &root},
		{name: "sigv4", url: s.follower.URL + "/v1/keys/" + s.policyKey + "/encrypt", pid: s.follower.PID,
			credential: &s.user, signed: true},
		{name: "aws door", url: s.follower.URL + "/", pid: s.follower.PID, credential: &root, signed: true, operation: "TrentService.Encrypt",
			body: `{"KeyId":"` + s.key + `","Plaintext":"` + plaintext + `","EncryptionContext":{"purpose":"bench"}}`},
		{name: "batch", url: s.follower.URL + "/v1/keys/" + s.key + "/encrypt-batch", pid: s.follower.PID,
			credential: &root, body: encryptBatchBody(1)},
		{name: "contexts", url: s.follower.URL + "/v1/keys/" + s.key + "/encrypt-batch", pid: s.follower.PID,
			credential: &root, body: encryptBatchBody(100)},
		{name: "decrypts", url: s.follower.URL + "/v1/decrypt-batch", pid: s.follower.PID, credential: &root,
			body: s.decryptBatchBody},
		{name: "data keys", url: s.follower.URL + "/v1/keys/" + s.key + "/generate-data-key-batch", pid: s.follower.PID,
			credential: &root, body: dataKeyBatchBody},
	}
	if o.envFile == "" {
		plain, t, err := startVariantCluster(ctx, dir, "no lean", o.basePort+10, launch.LeanHTTP+"=false")
		if err != nil {
			return err
		}
		defer plain.Close()
		targets = append(targets, t)
	}
	return compare(ctx, o, s, targets, func(t target) (measurement, error) { return runLoad(ctx, dir, o, t) })
}

// startVariantCluster starts a second cluster whose nodes have one extra environment variable, given as NAME=value. It
// returns the cluster and a target that sends REST encrypt requests to one of its followers.
func startVariantCluster(ctx context.Context, dir, name string, basePort int, variable string) (*lab.Cluster, target,
	error) {
	home := filepath.Join(dir, name)
	err := errors.Join(os.Mkdir(home, 0o700), os.Link(filepath.Join(dir, "lockstep"), filepath.Join(home, "lockstep")))
	if err != nil {
		return nil, target{}, err
	}
	cluster, err := lab.StartDev(ctx, lab.DevOptions{Dir: home, BasePort: basePort, Env: []string{variable}})
	if err != nil {
		return nil, target{}, err
	}
	s, err := prepare(ctx, cluster)
	if err != nil {
		cluster.Close()
		return nil, target{}, err
	}
	root, url := cluster.Root(), s.follower.URL+"/v1/keys/"+s.key+"/encrypt"
	return cluster, target{name: name, url: url, pid: s.follower.PID, credential: &root}, nil
}

var dataKeyBatchBody = repeatedBatchBody(`{"key_spec":"AES_256",` + encryptionContext + `}`)

// repeatedBatchBody returns a batch that contains item 100 times.
func repeatedBatchBody(item string) string {
	return `{"items":[` + strings.Repeat(item+",", 99) + item + `]}`
}

// encryptBatchBody returns a batch of 100 items with the given number of distinct encryption contexts.
func encryptBatchBody(contexts int) string {
	items := make([]string, 100)
	for i := range items {
		items[i] = fmt.Sprintf(`{"plaintext":%q,"encryption_context":{"purpose":"bench-%d"}}`, plaintext, i%contexts)
	}
	return `{"items":[` + strings.Join(items, ",") + `]}`
}

func openCluster(ctx context.Context, dir string, o options) (*lab.Cluster, error) {
	if o.envFile != "" {
		return lab.OpenDev(o.envFile)
	}
	return lab.StartDev(ctx, lab.DevOptions{Dir: dir, BasePort: o.basePort})
}

// fixture holds the node, keys and user that the measurements use.
type fixture struct {
	cluster          *lab.Cluster
	follower         lab.Node
	key              string // ID of a key created for this run
	decryptBatchBody string // request body of a decrypt batch, with ciphertexts under the key above

	policyKey string         // ID of a key with a policy of 10 statements
	user      lab.Credential // access key of a user who may encrypt with policyKey
}

// prepare finds a follower and creates a key through it. Before anything is measured, it checks that another node can
// decrypt the follower's ciphertext.
func prepare(ctx context.Context, c *lab.Cluster) (*fixture, error) {
	leader, err := c.Leader(ctx)
	if err != nil {
		return nil, err
	}
	followers := c.Others(leader)
	if len(followers) == 0 {
		return nil, errors.New("the cluster has no follower")
	}
	s := &fixture{cluster: c, follower: followers[0]}
	if s.key, err = c.CreateKey(ctx, s.follower); err != nil {
		return nil, err
	}
	var encrypted struct {
		Ciphertext string `json:"ciphertext"`
	}
	if err := c.Call(ctx, http.MethodPost, s.follower.URL+"/v1/keys/"+s.key+"/encrypt", defaultBody,
		&encrypted); err != nil {
		return nil, err
	}
	var decrypted struct {
		Plaintext string `json:"plaintext"`
	}
	if err := c.Call(ctx, http.MethodPost, c.Nodes[leader].URL+"/v1/decrypt", `{"ciphertext":"`+encrypted.Ciphertext+`",`+encryptionContext+`}`, &decrypted); err != nil {
		return nil, err
	}
	if decrypted.Plaintext != plaintext {
		return nil, errors.New("what the follower encrypted came back changed from another node")
	}
	s.decryptBatchBody = repeatedBatchBody(`{"ciphertext":"` + encrypted.Ciphertext + `",` + encryptionContext + `}`)
	for path, items := range map[string]string{"keys/" + s.key + "/encrypt-batch": encryptBatchBody(100),
		"decrypt-batch": s.decryptBatchBody, "keys/" + s.key + "/generate-data-key-batch": dataKeyBatchBody} {
		var batch struct {
			Results []struct{ Ciphertext, Plaintext string }
		} // Check the results, because a batch's status says nothing about its items.
		if err := c.Call(ctx, http.MethodPost, s.follower.URL+"/v1/"+path, items, &batch); err != nil {
			return nil, err
		}
		if len(batch.Results) != 100 || batch.Results[99].Ciphertext+batch.Results[99].Plaintext == "" {
			return nil, fmt.Errorf("%s was not served to its end", path)
		}
	}
	return s, s.createPolicyKey(ctx)
}

// policy is a key policy of 10 statements, the last of which lets the user encrypt.
const policy = `{"Version":"2012-10-17","Statement":[
{"Sid":"Root","Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:root"},"Action":"kms:*","Resource":"*"},
{"Sid":"TLS","Effect":"Deny","Principal":"*","Action":"kms:PutKeyPolicy","Resource":"*","Condition":{"Bool":{"aws:SecureTransport":"false"},"NotIpAddress":{"aws:SourceIp":"127.0.0.0/8"}}},
{"Sid":"Address","Effect":"Deny","Principal":"*","Action":["kms:Encrypt","kms:Decrypt"],"Resource":"*","Condition":{"NotIpAddress":{"aws:SourceIp":["127.0.0.0/8","10.0.0.0/8"]}}},
{"Sid":"Purpose","Effect":"Deny","Principal":"*","Action":"kms:Encrypt","Resource":"*","Condition":{"StringNotLike":{"kms:EncryptionContext:purpose":["bench*","test*"]}}},
{"Sid":"Deletion","Effect":"Deny","Principal":"*","Action":"kms:ScheduleKeyDeletion","Resource":"*","Condition":{"NumericLessThan":{"kms:ScheduleKeyDeletionPendingWindowInDays":"14"}}},
{"Sid":"Administrators","Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:root"},"Action":["kms:Create*","kms:Describe*","kms:Enable*","kms:List*","kms:Put*"],"Resource":"*"},
{"Sid":"Grants","Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:root"},"Action":["kms:CreateGrant","kms:ListGrants","kms:RevokeGrant"],"Resource":"*","Condition":{"Bool":{"kms:GrantIsForAWSResource":"true"}}},
{"Sid":"Readers","Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:root"},"Action":"kms:Decrypt","Resource":"*","Condition":{"StringEquals":{"aws:PrincipalTag/team":"readers"}}},
{"Sid":"Alias","Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:root"},"Action":"kms:GenerateDataKey*","Resource":"*","Condition":{"StringLike":{"kms:RequestAlias":"alias/app/*"}}},
{"Sid":"User","Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:user/%s"},"Action":"kms:Encrypt","Resource":"*","Condition":{"StringEquals":{"kms:EncryptionAlgorithm":"SYMMETRIC_DEFAULT"},"ForAllValues:StringEquals":{"kms:EncryptionContextKeys":["purpose","tenant"]}}}]}`

// createPolicyKey creates a user, and a key that the user may encrypt with only because of the key policy.
func (s *fixture) createPolicyKey(ctx context.Context) error {
	c, through := s.cluster, s.follower.URL
	name := fmt.Sprintf("bench-%d", os.Getpid())
	var ignored map[string]any
	if err := c.Call(ctx, http.MethodPost, through+"/v1/users", `{"name":"`+name+`"}`, &ignored); err != nil {
		return err
	}
	var made struct {
		AccessKey struct {
			ID string `json:"access_key_id"`
		} `json:"access_key"`
		Secret string `json:"secret_access_key"`
	}
	if err := c.Call(ctx, http.MethodPost, through+"/v1/users/"+name+"/create-access-key", "{}", &made); err != nil {
		return err
	}
	s.user = lab.Credential{ID: made.AccessKey.ID, Secret: made.Secret}
	var err error
	if s.policyKey, err = c.CreateKey(ctx, s.follower); err != nil {
		return err
	}
	return c.Call(ctx, http.MethodPost, through+"/v1/keys/"+s.policyKey+"/put-key-policy",
		`{"policy":`+fmt.Sprintf(policy, name)+`}`, &ignored)
}

// checkStillFollower returns an error if the measured node has become the leader, which would make the results
// inconsistent.
func (s *fixture) checkStillFollower(ctx context.Context) error {
	h, err := s.cluster.Health(ctx, s.follower)
	if err == nil && h.Leader {
		err = errors.New("the measured follower became the leader; run again")
	}
	return err
}

// baselineTarget names the target with which all others are compared: the bare encrypt endpoint of bench/floor.
const baselineTarget = "minimal"

// compare measures every target in every round.
func compare(ctx context.Context, o options, s *fixture, targets []target,
	measure func(target) (measurement, error)) error {
	all := newTable(targets)
	fmt.Printf("%s, %d connections, %d rounds of %v after %v warm-up\n\n", lab.Environment(), o.connections, o.rounds, o.duration, o.warmUp)
	for round := range o.rounds {
		for i := range targets {
			at := (round + i) % len(targets)
			m, err := measure(targets[at])
			if err != nil {
				return fmt.Errorf("round %d, %s: %w", round+1, targets[at].name, err)
			}
			all.add(at, m)
			fmt.Printf("round %d  %s\n", round+1, formatRow(targets[at].name, m))
		}
		if err := s.checkStillFollower(ctx); err != nil {
			return err
		}
	}
	fmt.Print("\n", all)
	return nil
}

// runLoad runs bench/load against a target.
func runLoad(ctx context.Context, dir string, o options, t target) (measurement, error) {
	args := []string{"-url", t.url, "-pid", strconv.Itoa(t.pid), "-connections", strconv.Itoa(o.connections),
		"-warm-up", o.warmUp.String(), "-duration", o.duration.String(), "-body", cmp.Or(t.body, defaultBody)}
	cmd := exec.CommandContext(ctx, filepath.Join(dir, "load"))
	cmd.Env = os.Environ()
	if t.credential != nil {
		if t.signed {
			args = append(args, "-sigv4", "-target", t.operation)
		} else {
			args = append(args, "-basic")
		}
		cmd.Env = append(cmd.Env, "LOCKSTEP_ACCESS_KEY_ID="+t.credential.ID, "LOCKSTEP_SECRET_ACCESS_KEY="+t.credential.Secret)
	}
	cmd.Args = append(cmd.Args, args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return measurement{}, fmt.Errorf("load: %w: %s", err, out)
	}
	return parseMeasurement(out)
}
