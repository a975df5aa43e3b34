package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/transport"
)

// kmipCommands are the commands that this file runs against a real node.
var kmipCommands = map[string]*kms.Operation{"list": kms.OpListObjects, "restore": kms.OpRestoreObject,
	"create": kms.OpGenerateObject, "revoke": kms.OpDeactivateObject,
	"rename": kms.OpRenameObject, "client create": kms.OpCreateKMIPClient, "client renew": kms.OpRenewKMIPClient,
	"client revoke": kms.OpRevokeKMIPClient, "client list": kms.OpListKMIPClients}

// kmipNode is a node that serves KMIP with the certificate of its API, and its root.
type kmipNode struct {
	person
	cluster   *testcluster.Cluster
	addr, dir string
}

func newKMIPNode(t *testing.T) kmipNode {
	t.Parallel()
	addr := freeport.Addr(t)
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, TLS: true,
		Config: func(_ int, c *config.Node) { c.KMIPListen = addr }})
	env := map[string]string{"LOCKSTEP_ADDR": c.Nodes[0].APIAddr, "LOCKSTEP_CACERT": c.CACert(),
		"LOCKSTEP_ACCESS_KEY_ID": c.AccessKeyID, "LOCKSTEP_SECRET_ACCESS_KEY": c.SecretAccessKey}
	return kmipNode{person{t: t, env: env}, c, addr, t.TempDir() + "/"}
}

func (n kmipNode) dial(folder string) (*tls.Conn, error) {
	roots, caErr := transport.LoadPool(n.dir + folder + "/ca.pem")
	_, pairErr := tls.LoadX509KeyPair(n.dir+folder+"/cert.pem", n.dir+folder+"/key.pem")
	both, err := tls.LoadX509KeyPair(n.dir+folder+"/client.pem", n.dir+folder+"/client.pem")
	if err := errors.Join(caErr, pairErr, err); err != nil {
		n.t.Fatal(err)
	}
	return tls.Dial("tcp", n.addr, &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{both}})
}

const kmipRegister, kmipGet, kmipDestroy = 0x03, 0x0A, 0x14

// send sends one operation with the files in a folder, and returns the id in the response.
func (n kmipNode) send(folder string, succeeds bool, operation uint32, payload ...ttlv.Item) string {
	n.t.Helper()
	conn, err := n.dial(folder)
	if err != nil {
		n.t.Fatal(err)
	}
	defer conn.Close()
	version := ttlv.ProtocolVersion.Of(ttlv.ProtocolVersionMajor.Int(1), ttlv.ProtocolVersionMinor.Int(2))
	conn.Write(ttlv.RequestMessage.Of(ttlv.RequestHeader.Of(version, ttlv.BatchCount.Int(1)),
		ttlv.BatchItem.Of(ttlv.Operation.Enum(operation), ttlv.RequestPayload.Of(payload...))).Encode())
	conn.CloseWrite()
	response, _ := io.ReadAll(conn)
	items, err := ttlv.Decode(response)
	if err != nil || len(items) != 1 {
		n.t.Fatalf("%x: %v", response, err)
	}
	item := items[0].Find(ttlv.BatchItem)
	if succeeded := item.Find(ttlv.ResultStatus).Number == 0; succeeded != succeeds {
		n.t.Fatalf("operation %d succeeded: %t. %s", operation, succeeded, item.Find(ttlv.ResultMessage).Bytes)
	}
	return string(item.Find(ttlv.ResponsePayload, ttlv.UniqueIdentifier).Bytes)
}

func (n kmipNode) register(folder string) string {
	block := ttlv.KeyBlock.Of(ttlv.KeyFormatType.Enum(2), ttlv.KeyValue.Of(ttlv.KeyMaterial.Bytes([]byte("value"))))
	return n.send(folder, true, kmipRegister, ttlv.ObjectType.Enum(7), ttlv.TemplateAttribute.Of(),
		ttlv.SecretData.Of(ttlv.SecretDataType.Enum(1), block))
}

// awaitWarning waits until the node's health warns of a client's certificate, or no longer does.
func (n kmipNode) awaitWarning(want bool) {
	n.cluster.Nodes[0].Renew()
	n.cluster.Eventually(10*time.Second, "the warning", func(ctx context.Context) error {
		h, err := n.cluster.Client().Health(ctx)
		if err == nil && (strings.Contains(h.Warning, "KMIP") != want || strings.Contains(h.Warning, "shop")) {
			err = errors.New(h.Warning)
		}
		return err
	})
}

func TestKMIPClients(t *testing.T) {
	n := newKMIPNode(t)
	n.gets(2, "kmip client create shop --scope s --days 0 --out "+n.dir+"old", "--days")
	n.gets(0, "kmip client create shop --scope s --days 29 --out "+n.dir+"old", n.addr)
	id := ttlv.UniqueIdentifier.Text(n.register("old"))
	for _, file := range []string{"key.pem", "client.pem"} {
		if info, err := os.Stat(n.dir + "old/" + file); err != nil || info.Mode() != 0o600 {
			t.Errorf("%s: %v, %v", file, info, err)
		}
	}
	n.gets(1, "kmip client renew shop --out "+n.dir+"old", "a new folder")
	n.gets(1, "kmip client renew shpo --out "+n.dir+"new", "not_found") // It leaves the folder free.
	_, advice, _ := strings.Cut(n.does("kmip client renew shop --days 31 --out "+n.dir+"new"), " lockstep ")
	n.send("old", true, kmipGet, id)
	n.awaitWarning(true)
	n.gets(0, "operator report", "KMIP client shop")
	n.gets(2, "kmip client revoke shop --keep=", "is empty")
	n.gets(0, advice, "valid")
	n.awaitWarning(false)
	n.send("old", false, kmipGet, id)
	n.send("new", true, kmipGet, id)

	n.gets(1, "user delete shop", "'lockstep kmip client revoke shop'")
	n.gets(0, "kmip client revoke shop", "revoked")
	n.gets(0, "kmip client list", "revoked")
	n.send("new", false, kmipGet, id)
	n.gets(0, "user delete shop", "")
	n.gets(0, "kmip list --scope s", string(id.Bytes))
}

func TestKMIPRenewReplacesTheBundle(t *testing.T) {
	n := newKMIPNode(t)
	bundle := n.dir + "ca-bundle.pem"
	rotate := func(status int, command, says string) string {
		n.gets(status, "kmip client "+command+" --out "+n.dir, says)
		for _, file := range []string{"key.pem", "cert.pem", "client.pem", "ca.pem"} {
			os.Remove(n.dir + file)
		}
		content, _ := os.ReadFile(bundle)
		return string(content)
	}
	first := rotate(0, "create shop --scope s", bundle)
	if rotate(1, "renew shpo", "not_found") != first {
		t.Error("a refused renewal changed the bundle")
	}
	if second := rotate(0, "renew shop", bundle); second == first || second == "" {
		t.Errorf("the bundle was not replaced: %q", second)
	}
	mustSucceed(t, errors.Join(os.Remove(bundle), os.MkdirAll(bundle+"/obstacle", 0o700)))
	rotate(0, "renew shop", "was not written")
}

func TestKMIPObjects(t *testing.T) {
	n := newKMIPNode(t)
	n.gets(0, "kmip client create shop --scope orders --out "+n.dir+"a", "")
	n.gets(0, "kmip list --scope orders", "")
	n.gets(1, "kmip list --scope order", "No object and no client")
	id := n.register("a")
	n.send("a", true, kmipDestroy, ttlv.UniqueIdentifier.Text(id))
	n.gets(0, "kmip list", "Destroyed")
	n.gets(0, "kmip rename "+id+" master", "master")
	n.gets(0, "kmip restore "+id, "PreActive")
	n.send("a", true, kmipGet, ttlv.UniqueIdentifier.Text(id))
	n.gets(0, "kmip list", "shop")

	other := n.register("a")
	for _, name := range []string{id, kms.ObjectARN("aws", n.cluster.Nodes[0].Config.OperatorAccountID, "orders", id)} {
		n.gets(0, "audit search --event kmip:GetObject --principal shop --key "+name, "kmip/shop")
		if out := n.gets(0, "audit search -o json --key "+name, "RegisterObject"); strings.Contains(out, other) {
			t.Errorf("the search has found another object: %s", out)
		}
	}
	const explain = "policy explain --principal shop --action get-object -o json --resource "
	n.gets(0, explain+"orders/"+id, `"allowed"`)
	n.gets(0, explain+"others", "implicitDeny")
	n.gets(1, explain+id, "SCOPE/")

	idle, err := n.dial("a")
	if err != nil {
		t.Fatal(err)
	}
	defer idle.Close()
	n.gets(0, "operator seal", "")
	if _, err := n.dial("a"); err == nil {
		t.Error("a sealed node has shaken hands, so the client would not try the next")
	}
	n.cluster.Stop()
	idle.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := idle.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("a connection has outlived its node")
	}
}

func TestKMIPKeyIsSavedBeforeItsCertificateCounts(t *testing.T) {
	t.Parallel()
	list := &kms.ListKMIPClientsAnswer{}
	n := &node{answers: map[*kms.Operation]any{kms.OpListKMIPClients: list},
		refuse: map[*kms.Operation]error{kms.OpCreateKMIPClient: kms.Errorf(kms.CodeOutcomeUnknown, "Unknown.")}}
	p := person{t: t, env: serve(t, n)}
	dir := t.TempDir()
	create := "kmip client create a --scope a --out " + dir
	p.gets(1, create, "--kmip")
	ca, err := transport.NewCA("unknown", transport.Validity{})
	if err := errors.Join(err, os.Symlink("missing/folder", dir+"/link")); err != nil {
		t.Fatal(err)
	}
	list.Server.Chain = string(ca.CertPEM())
	p.gets(1, create, "--cacert")
	list.Server.CA = list.Server.Chain
	p.gets(1, create+"/link", "link")
	for _, call := range n.calls {
		if call.Operation.Mutates {
			t.Fatal("a certificate was registered without its files")
		}
	}
	p.gets(1, create, "are kept")
	if _, err := os.Stat(dir + "/key.pem"); err != nil {
		t.Error(err)
	}
}

func TestKMIPListCountsTheSilentNodesOfEveryPage(t *testing.T) {
	n := &node{pages: map[*kms.Operation][]any{kms.OpListObjects: {
		&kms.ListObjectsAnswer{SilentNodes: 2, NextMarker: "more"}, &kms.ListObjectsAnswer{}}}}
	person{t: t, env: serve(t, n)}.gets(0, "kmip list", "2 nodes did not respond")
}

func TestKMIPInLint(t *testing.T) {
	for _, tt := range []struct{ action, resource, says string }{
		{"GetObject", ":1:object/a/*", ""},
		{"GetObject", "*:1:object/a/b", ""},
		{"Get", ":1:object/*", "no known action"},
		{"GetObject", "us-east-1:1:object/a/*", "without a region"},
		{"GetObject", ":1:object/a", "object/SCOPE/*"},
	} {
		var out strings.Builder
		policy := fmt.Sprintf(`{"Version": "2012-10-17", "Statement": {"Effect": "Deny", "Action": "kmip:%s",
			"Resource": "arn:aws:kmip:%s"}}`, tt.action, tt.resource)
		run(t.Context(), []string{"policy", "lint", "-"}, cli.Streams{In: strings.NewReader(policy), Out: &out,
			Err: &out, Env: func(string) string { return "" }})
		if !strings.Contains(out.String(), tt.says) || tt.says == "" && strings.Contains(out.String(), "kmip:") {
			t.Errorf("%v: %s", tt, &out)
		}
	}
}
