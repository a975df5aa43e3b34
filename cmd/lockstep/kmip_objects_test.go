package main

import (
	"os"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
)

func TestMigrateKMIP(t *testing.T) {
	n := newKMIPNode(t)
	for _, name := range []string{"old", "new"} {
		n.does("kmip client create " + name + " --scope " + name + " --out " + n.dir + name)
	}
	migrate := "migrate kmip --from " + n.addr + " --to " + n.addr + " --from-client " + n.dir + "old --to-client " +
		n.dir + "new "
	n.gets(1, migrate, "no objects")
	id := strings.Fields(n.does("kmip create photos --scope old"))[1]
	n.gets(0, migrate, "copied")
	n.send("new", true, kmipGet, ttlv.UniqueIdentifier.Text(id))
	n.gets(0, "kmip list --scope new", "Active")
	n.gets(0, "kmip revoke --compromised "+id, "Compromised")
	n.gets(0, migrate, "present")
	n.gets(0, "kmip list --scope new", "Compromised")
	n.does("kmip restore --active " + id)
	n.gets(1, migrate, "1 of 1 object")

	n.does("kmip create taken --scope new")
	n.gets(1, migrate+strings.Fields(n.does("kmip create taken --scope old"))[1], "1 of 1 object")
	for _, folder := range []string{"old", "new"} {
		n.send(folder, true, kmipRegister, ttlv.ObjectType.Enum(8), ttlv.TemplateAttribute.Of(
			ttlv.Attribute.Of(ttlv.AttributeName.Text("Unique Identifier"), ttlv.AttributeValue.Text("1"))),
			ttlv.OpaqueObject.Of(ttlv.OpaqueDataType.Enum(1), ttlv.OpaqueDataValue.Bytes([]byte(folder))))
	}
	good := n.register("old")
	n.gets(1, migrate+"1 missing "+good, "2 of 3 objects")

	unrelated, _ := os.ReadFile(n.dir + "new/cert.pem")
	os.WriteFile(n.dir+"old/ca.pem", unrelated, 0o600)
	n.gets(1, migrate+good, "unknown authority")
}
