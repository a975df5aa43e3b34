package main

import (
	"crypto/ed25519"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// approvalCommands lists the commands that the tests in this file run.
var approvalCommands = map[string]*kms.Operation{"enable": kms.OpEnableApprovals, "disable": kms.OpDisableApprovals,
	"list": kms.OpListApprovals, "show": kms.OpDescribeApproval, "approve": kms.OpApproveRequests,
	"reject": kms.OpRejectRequests}

// approvers is a root user with a key share as input, and with the SSH keys ann, bob and eve. Eve is no approver.
type approvers struct {
	person
	world       *servicetest.World
	dir, enable string
	rewrite     atomic.Pointer[strings.Replacer] // changes the node's responses
}

func newApprovers(t *testing.T) *approvers {
	t.Parallel()
	c := servicetest.New(t)
	c.Advance(time.Since(time.UnixMilli(servicetest.Epoch))) // --expires counts from the real time.
	a := &approvers{dir: t.TempDir() + "/"}
	a.rewrite.Store(strings.NewReplacer())
	a.world = &servicetest.World{Cluster: c, Node: c.Node(servicetest.Options{})}
	inner := handler(&node{need: 1}, a.world.Service)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response := httptest.NewRecorder()
		inner.ServeHTTP(response, r)
		maps.Copy(w.Header(), response.Header())
		w.Header().Del("Content-Length")
		w.WriteHeader(response.Code)
		a.rewrite.Load().WriteString(w, response.Body.String())
	}))
	t.Cleanup(s.Close)
	a.person = person{t, map[string]string{"LOCKSTEP_ADDR": s.URL, "LOCKSTEP_ACCESS_KEY_ID": c.Root.AccessKeyID,
		"LOCKSTEP_SECRET_ACCESS_KEY": c.Root.Secret}, string(c.KeyShare())}
	for _, name := range []string{"ann", "bob", "eve"} {
		public, private, _ := ed25519.GenerateKey(nil)
		block, _ := ssh.MarshalPrivateKey(private, "")
		key, _ := ssh.NewPublicKey(public)
		if err := errors.Join(os.WriteFile(a.dir+name, pem.EncodeToMemory(block), 0o600),
			os.WriteFile(a.dir+name+".pub", ssh.MarshalAuthorizedKey(key), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	a.enable = fmt.Sprintf("approval enable --approver ann=%sann.pub --approver bob=%[1]sbob.pub", a.dir)
	return a
}

func (a *approvers) as(name string) string { return " --key " + a.dir + name }

// request runs a command that needs approval.
func (a *approvers) request(line string) (id, message string) {
	a.t.Helper()
	_, _, message = lockstep(a.t, a.env, a.input, strings.Fields(line)...)
	found := regexp.MustCompile(`'lockstep approval approve (\w+)'.*approval_required`).FindStringSubmatch(message)
	if found == nil {
		a.t.Fatalf("%s names no request: %s", line, message)
	}
	return found[1], message
}

func (a *approvers) approve(id string) {
	a.t.Helper()
	a.gets(0, "approval approve --yes "+id+a.as("ann"), "pending (1 of 2")
	a.gets(0, "approval approve --yes "+id+a.as("bob"), "approved (2 of 2")
}

func TestApprovalEnable(t *testing.T) {
	a := newApprovers(t)
	a.does("secret put kv/db a=b", "secret update kv/db --max-versions 3")
	a.gets(2, a.enable, "(max_versions 3)")
	a.gets(2, a.enable+" --yes --required 3", "at most")
	a.gets(2, a.enable+" --yes eve=eve.pub", "repeat --approver")
	a.gets(1, a.enable+" --yes --approver eve="+a.dir+"eve", "private key")
	var listed ceremony.ApprovalsAnswer
	if err := json.Unmarshal([]byte(a.does("approval list --exceptions -o json")), &listed); err != nil {
		t.Fatal(err)
	}
	a.rewrite.Store(strings.NewReplacer(listed.Exceptions.Digest, strings.Repeat("0", 32), `"count":1`, `"count":3`))
	a.gets(2, a.enable, "omits 2 exceptions")
	a.gets(1, a.enable+" --yes", "changed after you reviewed")
	a.gets(0, "approval list", "Approvals are off")
	a.gets(1, "approval approve --held"+a.as("ann"), "approvals are off")
	a.rewrite.Store(strings.NewReplacer())
	a.gets(0, a.enable+" --yes", "every approver must sign")
	a.gets(0, "approval list --exceptions", "secret/kv/db")
	a.gets(2, a.enable, "replaces the current approvers")
	a.does("approval disable --yes")
	// Only the response to the change has approvers, and loses its exceptions.
	a.rewrite.Store(strings.NewReplacer(`}],"requests":[],"exceptions"`, `}],"requests":[],"other"`))
	a.gets(0, a.enable+" --yes", "may differ")
}

func TestRejectedDeletionsShowWhileApprovalsAreOff(t *testing.T) {
	a := newApprovers(t)
	a.does(a.enable+" --yes", "key create --alias old", "key schedule-deletion old")
	a.does("approval reject " + a.world.As(a.world.Root).Approvals(t).Requests[0].ID + a.as("ann"))
	a.world.DropApprovers(t)

	a.gets(0, "approval list", "rejected by ann")
	a.gets(1, "doctor", "1 rejected deletion cannot proceed")
	a.does("approval disable --yes")
	a.gets(0, "key describe old", "Disabled")
}

func TestApprovalLetsCommandsBeRepeated(t *testing.T) {
	a := newApprovers(t)
	a.does(a.enable+" --yes", "secret put kv/db a=1", "secret put kv/db a=2", "account create --id 111122223333",
		"key create --alias own --origin EXTERNAL")
	a.input = strings.Repeat("\x01", 32)
	const load = "key import own --material - --wrapping-key-spec RSA_2048 --expires "
	id, message := a.request(load + "30d")
	a.approve(id)
	_, exact, _ := strings.Cut(message, "--expires ")
	a.does(load + exact)
	for _, line := range []string{"secret destroy kv/db 1 --yes", "secret update kv/db --max-versions 5",
		"mount tune kv --max-versions 4", "secret destroy-all kv/db --yes", "key delete-material own"} {
		id, _ := a.request(line)
		a.approve(id)
		a.does(line)
	}
	a.gets(0, "approval list", "There are no requests")
}

func TestApprovalSignsOnlyWhatItShows(t *testing.T) {
	a := newApprovers(t)
	a.does(a.enable+" --yes", "secret put kv/db a=1")
	id, _ := a.request("secret destroy kv/db 1 --yes")
	var described ceremony.ApprovalsAnswer
	if err := json.Unmarshal([]byte(a.does("approval show -o json "+id)), &described); err != nil {
		t.Fatal(err)
	}
	a.gets(2, "approval approve "+id+a.as("ann"), string(described.Statement(true)))
	approve := "approval approve --yes " + id
	a.gets(2, approve+" --held", "either")
	a.gets(1, approve, "SSH_AUTH_SOCK")
	a.gets(1, approve+a.as("ann.pub"), "needs ssh-agent")
	a.gets(1, approve+a.as("eve"), "no approver's key")
	for _, pair := range [][]string{{id, "0123456789abcdef"}, {"kv/db", `x\nEffect: y`}, {":root", `\u001b[8m`},
		{"kv/db", `\u202e`}} {
		a.rewrite.Store(strings.NewReplacer(pair...))
		a.gets(1, approve+a.as("ann"), "nothing was signed")
	}
	a.rewrite.Store(strings.NewReplacer(`"held":false`, `"held":true`))
	a.gets(0, "approval approve --yes --held"+a.as("ann"), "No held deletion")
	a.rewrite.Store(strings.NewReplacer())
	a.gets(0, "approval show "+id, "0 of 2")
	a.does(approve + a.as("ann"))
	a.gets(1, approve+a.as("ann"), "counts once")
	a.gets(0, "approval reject "+id+a.as("ann"), "rejected by ann")
	a.gets(1, "approval show "+id, "no pending request")
}

func TestApprovalOfHeldDeletions(t *testing.T) {
	a := newApprovers(t)
	a.does(a.enable+" --yes", "key create --alias keep", "key schedule-deletion keep")
	id := regexp.MustCompile(`(?m)^\w{16}`).FindString(a.does("approval list"))
	_, cancel, _ := strings.Cut(a.does("approval reject "+id+a.as("bob")), "  lockstep ")
	for i := range ceremony.MaxSignedRequests + 1 {
		a.does(fmt.Sprint("key create --alias k", i), fmt.Sprint("key schedule-deletion k", i))
	}
	out := a.does("approval approve --held --yes --idempotency-key once" + a.as("ann"))
	if strings.Count(out, "Decision: approve") != 2 || strings.Count(out, "(1 of 2") != ceremony.MaxSignedRequests+1 {
		t.Errorf("want two statements that cover all but the rejected deletion:\n%s", out)
	}
	a.gets(0, "approval approve --held"+a.as("ann"), "No held deletion is waiting for ann")
	a.gets(2, "approval disable", "alias/keep")
	a.does(cancel, "key enable keep")
	a.rewrite.Store(strings.NewReplacer(`"held":true`, `"held":7`))
	a.gets(0, "approval disable --yes", "be listed")
	a.gets(0, "approval list", "Approvals are off")
}

func TestApproversSeeWhatTheyDelete(t *testing.T) {
	a := newApprovers(t)
	a.does(a.enable+" --yes", "key create --alias payroll --description Salaries\x1b[2J", "encrypt payroll",
		"key schedule-deletion payroll", "alias delete alias/payroll")
	for _, line := range []string{"approval list", "approval approve --held --yes" + a.as("ann")} {
		a.sees(line, `Scheduled by: "arn:aws:iam::`, `Under the name: "alias/payroll"`, `"Salaries\x1b[2J"`,
			"Last used: 2")
	}
}
