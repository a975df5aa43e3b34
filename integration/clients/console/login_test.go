package console

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/oauth2-proxy/mockoidc"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
	"github.com/lockstep-kms/lockstep/integration/clients/need"
)

// terminal is the shell of a person who has no credentials in the environment.
type terminal struct {
	*testing.T
	*cluster.Manual
	c *cluster.Cluster
}

func (t *terminal) try(script string) (string, error) {
	return t.c.Shell(t, `unset ${!LOCKSTEP_@} SSH_CONNECTION; cd "$HOME"; exec 2>&1
		ln -sf "$0" lockstep; PATH=$HOME:$PATH; `+script,
		"HOME="+t.Dir, "XDG_CONFIG_HOME="+filepath.Join(t.Dir, ".config"), "AWS_EC2_METADATA_DISABLED=true")
}

func (t *terminal) sees(script string, texts ...string) {
	t.Helper()
	out, _ := t.try(script)
	t.Logf("$ %s\n%s", script, out)
	for _, text := range texts {
		if !strings.Contains(out, text) {
			t.Errorf("%s: no %q", script, text)
		}
	}
}

// start runs a login, waits until a file has the console's address, and returns the address. The function wait returns
// the login's output.
func (t *terminal) start(script, file string) (address string, wait func() string) {
	os.Remove(filepath.Join(t.Dir, file))
	done := make(chan string, 1)
	go func() {
		out, _ := t.try(script)
		done <- out
	}()
	t.Await("the login has an address", func() error {
		content, _ := os.ReadFile(filepath.Join(t.Dir, file))
		if address = regexp.MustCompile(`http\S+\n`).FindString(string(content)); address == "" {
			return errors.New("none in " + string(content))
		}
		return nil
	})
	return strings.TrimSpace(address), func() string { return <-done }
}

// TestLoginAndTheAWSCommand follows the manual's page against mockoidc, a provider that needs a client secret.
func TestLoginAndTheAWSCommand(t *testing.T) {
	need.Program(t, "aws")
	b, c := open(t), tenant(t)
	provider, err := mockoidc.Run()
	b.must(err)
	defer provider.Shutdown()
	person := &terminal{t, c.Manual(t, "operations/access.md"), c}
	issuer := strings.TrimPrefix(provider.Issuer(), "http://")

	person.Await("the cluster takes its level", func() error {
		_, err := cluster.Get(t).Shell(t, `lockstep operator level take`)
		return err
	})
	person.Write("secret.txt", "not-the-secret\n")
	person.Manual.Run(person.Block("create https://id.example.com", "https://id.example.com", provider.Issuer(),
		"CLIENT-ID", provider.ClientID))
	person.Manual.Run(person.Block("role create admin", "id.example.com", issuer, "111122223333", c.Account,
		"kms-admins", "design"))
	key := jsonField(c.Script(t, "lockstep key create -o json"), "key_id")
	person.sees("lockstep profile add prod --role admin --account "+c.Account+" --addr "+strings.Join(c.Nodes, ","),
		"now the default")
	person.Write("config", person.Block("credential_process =", "https://kms1.example.com:8200", c.URL))
	listKeys := "AWS_CONFIG_FILE=config aws --profile prod --endpoint-url " + c.URL + " kms list-keys"
	person.sees(listKeys, "you are not logged in: run 'lockstep login admin")

	person.Write("browser", `echo "$1" >opened`)
	address, wait := person.start(`BROWSER="sh browser" lockstep login`, "opened")
	b.visit(address)
	b.sees("invalid_client", "--client-secret-file")
	b.lacks("not-the-secret")
	b.checkPage("login-refused")
	person.Write("secret.txt", provider.ClientSecret+"\n")
	person.Manual.Run("lockstep oidc-provider update " + issuer + " --client-secret-file secret.txt --wait all")
	b.visit(address)
	b.sees("jane.doe@example.com", "8 hours", "A program on this computer")
	b.checkPage("login")
	b.click("Allow")
	b.sees("You are logged in")
	b.checkPage("login-done")
	t.Log(wait())

	person.sees(listKeys, key)
	person.sees("AWS_ACCESS_KEY_ID=other AWS_SECRET_ACCESS_KEY=other "+listKeys, key)
	person.sees("lockstep whoami", "assumed-role/admin/jane.doe@example.com", "lockstep login")
	person.sees(person.Block("VAULT_TOKEN=")+`curl -sS -H "X-Vault-Token: $VAULT_TOKEN" `+c.Vault[0]+
		"/v1/auth/token/lookup-self", "jane.doe@example.com")
	person.Await("the trail names the person", func() error {
		_, err := c.Shell(t, `lockstep audit search --event ListKeys -o json | grep admin/jane.doe@example.com`)
		return err
	})
	person.sees(`copy=$(lockstep credentials --token); lockstep logout; LOCKSTEP_SESSION_TOKEN=$copy lockstep whoami`,
		"is logged out", "unauthenticated")
	person.sees(listKeys, "you are not logged in")

	address, wait = person.start(`mkfifo typed; lockstep login --paste --duration 15m <>typed 2>shown`, "shown")
	b.visit(address)
	b.sees("15 minutes", "into which you paste")
	b.click("Allow")
	b.checkPage("login-code")
	person.Write("typed", b.text(".copy code")+"\n")
	t.Log(wait())
	person.sees("lockstep key list", key)
	c.Script(t, "lockstep role revoke-sessions admin --wait all")
	person.sees("lockstep key list", "may have been revoked: run 'lockstep login admin")
}
