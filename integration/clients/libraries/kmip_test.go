package libraries

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/ovh/kmip-go"
	"github.com/ovh/kmip-go/kmipclient"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

// TestOVHKMIP uses all operations through OVH's client, which decodes every field of a response into its own types.
func TestOVHKMIP(t *testing.T) {
	c, dir := cluster.Start(t, cluster.Options{TLS: true, KMIP: true}), t.TempDir()
	c.Script(t, "lockstep kmip client create db --scope db --out "+dir)
	for i, version := range []kmip.ProtocolVersion{kmip.V1_0, kmip.V1_1, kmip.V1_2, kmip.V1_3, kmip.V1_4} {
		t.Run(version.String(), func(t *testing.T) {
			client, err := kmipclient.Dial(c.KMIP[i%len(c.KMIP)], kmipclient.WithKmipVersions(version),
				kmipclient.WithServerName("127.0.0.1"), kmipclient.WithRootCAFile(dir+"/ca.pem"),
				kmipclient.WithClientCertFiles(dir+"/cert.pem", dir+"/key.pem"))
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			if client.Version() != version {
				t.Fatalf("%v was negotiated", client.Version())
			}
			useKMIP(t, client)
		})
	}
}

func send[Response any](t *testing.T, request interface{ Exec() (Response, error) }) Response {
	t.Helper()
	response, err := request.Exec()
	if err != nil {
		t.Fatal(err)
	}
	return response
}

func useKMIP(t *testing.T, c *kmipclient.Client) {
	const usage = kmip.CryptographicUsageEncrypt | kmip.CryptographicUsageDecrypt
	if got := send(t, c.Query().All()).Operations; !slices.Contains(got, kmip.OperationReKey) {
		t.Errorf("the operations are %v", got)
	}
	key := bytes.Repeat([]byte{7}, 24)
	registered := send(t, c.Register().SymmetricKey(kmip.CryptographicAlgorithmAES, usage, key)).UniqueIdentifier
	if got, err := send(t, c.Get(registered)).SymmetricKey(); !bytes.Equal(got, key) {
		t.Errorf("the key is %x: %v", got, err)
	}
	password := send(t, c.Register().SecretString(kmip.SecretDataTypePassword, "three apples")).UniqueIdentifier
	if got, err := send(t, c.Get(password)).SecretString(); got != "three apples" {
		t.Errorf("the password is %q: %v", got, err)
	}

	id := send(t, c.Create().AES(256, usage).WithName(t.Name())).UniqueIdentifier
	send(t, c.AddAttribute(id, "x-tenant", "a"))
	send(t, c.ModifyAttribute(id, "x-tenant", "b"))
	send(t, c.Activate(id))
	next := send(t, c.Rekey(id)).UniqueIdentifier
	found := send(t, c.Locate().WithMaxItems(2).WithName(t.Name()).WithAttribute("x-tenant", "b")).UniqueIdentifier
	if !slices.Equal(found, []string{next}) {
		t.Errorf("located %v, want %s", found, next)
	}
	send(t, c.Revoke(id).WithRevocationReasonCode(kmip.RevocationReasonCodeKeyCompromise).WithRevocationMessage("lost"))
	all := map[kmip.AttributeName]any{}
	for _, a := range send(t, c.GetAttributes(id)).Attribute {
		all[a.AttributeName] = a.AttributeValue
	}
	link := kmip.Link{LinkType: kmip.LinkTypeReplacementObjectLink, LinkedObjectIdentifier: next}
	if all["State"] != kmip.StateCompromised || all["Link"] != link ||
		len(send(t, c.GetAttributeList(id)).AttributeName) != len(all) {
		t.Errorf("the attributes are %v", all)
	}
	send(t, c.Destroy(id))
	if _, err := c.Get(id).Exec(); err == nil || !strings.Contains(err.Error(), "ItemNotFound") {
		t.Errorf("Get after Destroy: %v", err)
	}
}
