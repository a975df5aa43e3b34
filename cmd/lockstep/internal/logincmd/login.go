package logincmd

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/profile"
	"github.com/lockstep-kms/lockstep/kms"
)

// loginPath is the console's page for logins.
const loginPath = "/ui/login"

// loginOptions holds the flags and the argument of login.
type loginOptions struct {
	role, console    string
	duration         time.Duration
	paste, noBrowser bool
}

func (a commands) login() *cobra.Command {
	var o loginOptions
	cmd := &cobra.Command{Use: "login [ROLE]", Short: "Log in with your identity provider in a browser",
		Args: cobra.MaximumNArgs(1),
		Long: `Opens the console in a browser, where you sign in at your account's identity
provider and confirm the login. You get a session for ROLE. Later commands use
this session until it expires, and the audit log records their requests under
your name. Credentials in the environment override a login. To use the session
in AWS and Vault clients, run 'lockstep credentials'.

ROLE is a name or an ARN; the default is the profile's role. If you run the
command over SSH, open the printed address in your local browser, and paste the
code that the browser shows into the terminal. The BROWSER environment variable
selects the browser to open.`,
		Example: `  lockstep login admin
  lockstep login reader --profile prod --duration 1h
  lockstep login admin --account 111122223333 --paste`,
		RunE: func(cmd *cobra.Command, args []string) error {
			o.role = strings.Join(args, "")
			if !cmd.Flags().Changed("paste") {
				o.paste = a.Env("SSH_CONNECTION") != "" && a.Env("BROWSER") == ""
			}
			return a.runLogin(cmd.Context(), o)
		}}
	f := cmd.Flags()
	f.DurationVar(&o.duration, "duration", 0, "session duration, at least 15m (default: the role's maximum)")
	f.BoolVar(&o.paste, "paste", false, "use a browser on another machine, and paste the code that it shows")
	f.BoolVar(&o.noBrowser, "no-browser", false, "only print the address to open")
	f.StringVar(&o.console, "console", "", "`URL` at which browsers reach the console (default: a node's address)")
	return cli.Calls(cmd, "RedeemLogin")
}

func (o *loginOptions) check() error {
	switch {
	case o.role == "":
		return cli.UsageErrorf("ROLE is missing: specify the role to assume after signing in at your identity " +
			"provider; if the cluster has no identity provider, use access keys instead")
	case o.duration != 0 && (o.duration < 15*time.Minute || o.duration > 12*time.Hour):
		return cli.UsageErrorf("--duration must be from 15m to 12h")
	case o.console != "" && !profile.IsURL(o.console):
		return cli.UsageErrorf("--console must be a URL such as https://kms.example.com")
	}
	return nil
}

func (a commands) runLogin(ctx context.Context, o loginOptions) error {
	_, p, err := a.Profile()
	if err != nil {
		return err
	}
	o.role, o.console = cmp.Or(o.role, p.Role), cmp.Or(o.console, p.Console)
	if err := o.check(); err != nil {
		return err
	}
	if err := a.Store().Check(); err != nil {
		return err
	}
	c, err := a.Connect()
	if err != nil {
		return err
	}
	node, err := a.servingNode(ctx, o)
	if err != nil {
		return err
	}
	login := &profile.Login{Profile: p.File, Addrs: p.Addrs, Asked: profile.ParseRole(o.role, a.Account())}
	if p.File == "" {
		login.Addrs = a.Addrs()
	}
	verifier := rand.Text() + rand.Text()
	page, query := consolePage(cmp.Or(o.console, node), verifier, login.Asked.Account, o)
	redeem := func(code string) error {
		session, err := c.RedeemLogin(ctx,
			&kms.RedeemLoginRequest{Code: kms.SensitiveString(code), Verifier: kms.SensitiveString(verifier)})
		if err != nil {
			return err
		}
		login.Session = *session
		return a.Store().SaveLogin(login)
	}
	if o.paste {
		err = a.awaitPaste(page+query.Encode(), redeem)
	} else {
		err = a.awaitBrowser(ctx, page, query, !o.noBrowser, redeem)
	}
	if err != nil {
		return err
	}
	return a.printLogin(login)
}

// consolePage returns the address of the console's page up to its query, and the query.
func consolePage(console, verifier, account string, o loginOptions) (string, url.Values) {
	challenge := sha256.Sum256([]byte(verifier))
	query := url.Values{"role": {o.role}, "challenge": {base64.RawURLEncoding.EncodeToString(challenge[:])}}
	if account != "" {
		query.Set("account", account)
	}
	if o.duration != 0 {
		query.Set("duration", strconv.Itoa(int(o.duration.Seconds())))
	}
	return strings.TrimSuffix(strings.TrimRight(console, "/"), "/ui") + loginPath + "?", query
}

// servingNode returns the address of the first node that can log somebody in. Asking first also finds a wrong address
// or CA before the person has signed in for nothing.
func (a commands) servingNode(ctx context.Context, o loginOptions) (string, error) {
	c, err := a.Connect()
	if err != nil {
		return "", err
	}
	if len(a.Addrs()) > 1 {
		_, _ = c.ClusterHealth(ctx) // This moves a hung node to the end. The loop reports the errors.
	}
	var failures client.Unanswered
	for _, addr := range c.PreferredAddrs(ctx) {
		err := a.checkNode(ctx, addr)
		if err == nil {
			err = a.checkConsole(ctx, addr, o)
		}
		if err == nil || errors.Is(err, errNoProvider) {
			return addr, err
		}
		failures.Nodes = append(failures.Nodes, client.NodeError{Addr: addr, Err: err})
	}
	return "", &failures
}

func (a commands) checkNode(ctx context.Context, addr string) error {
	c, err := a.ConnectTo([]string{addr})
	if err != nil {
		return err
	}
	health, err := c.Health(ctx)
	if err == nil && !(health.CanServeCrypto && (health.CanWrite || health.CutOff)) {
		return fmt.Errorf("the node cannot log you in (%s): see 'lockstep status'", cmp.Or(health.Reason, "no quorum"))
	}
	return err
}

var errNoProvider = errors.New("this account has no identity provider: use an access key, or add a provider with " +
	"'lockstep oidc-provider create URL --client-id ID --tag " + kms.ConsoleTag + "=ID'")

// checkConsole checks that a node's page for logins would send a browser on to a provider. The page stores nothing.
func (a commands) checkConsole(ctx context.Context, addr string, o loginOptions) error {
	cfg, err := a.ClientConfig()
	if err != nil {
		return err
	}
	page, query := consolePage(addr, rand.Text(), profile.ParseRole(o.role, a.Account()).Account, o)
	q, err := http.NewRequestWithContext(ctx, http.MethodHead, page+query.Encode(), nil)
	if err != nil {
		return err
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: cfg.TLS.Clone(),
		DisableKeepAlives: true}
	answer, err := (&http.Client{Transport: transport, Timeout: cfg.Timeout}).Do(q)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	switch kms.Code(answer.Header.Get("Lockstep-Refusal")) {
	case kms.CodeInvalidIdentityToken:
		return errNoProvider
	case kms.CodeIssuerUnreachable:
		return errors.New("the node cannot reach the identity provider; see the node's log for the reason")
	case kms.CodeInvalidARN:
		return errors.New("the role name or account name is not valid")
	}
	if answer.StatusCode == http.StatusNotFound && o.console == "" {
		return errors.New("a login needs the console, but the node has 'console: false'; " +
			"specify another address with --console")
	}
	return nil
}

// awaitPaste redeems the code that the person pastes.
func (a commands) awaitPaste(page string, redeem func(code string) error) error {
	fmt.Fprintf(a.Err, "Open this address in a browser on any machine:\n\n  %s\n\n", page)
	lines := bufio.NewScanner(a.In)
	for {
		fmt.Fprint(a.Err, "Paste the code that it shows: ")
		if !lines.Scan() {
			fmt.Fprintln(a.Err)
			return cmp.Or(lines.Err(), errors.New("no code was pasted, so you are not logged in"))
		}
		if code := strings.Join(strings.Fields(lines.Text()), ""); code != "" {
			return redeem(code)
		}
	}
}

func (a commands) printLogin(l *profile.Login) error {
	if source := a.GivenIdentity().Source; source != "" {
		fmt.Fprintf(a.Err, "lockstep: %s overrides this login for as long as it is set\n", source)
	}
	if !l.Is(profile.Role{Account: a.FlagOrEnv("", "LOCKSTEP_ACCOUNT", "")}) {
		fmt.Fprintf(a.Err, "lockstep: commands use this login only with --account %s\n", l.Account())
	}
	e := describeLogin(l)
	return a.Print(e, func(w io.Writer) {
		fmt.Fprintln(w, "You are logged in.")
		cli.Pairs(w, "NAME", e.Person, "ROLE", e.Role, "ACCOUNT", e.Account, "EXPIRES", e.Expiration)
	})
}

func (a commands) credentials() *cobra.Command {
	var process, export, token bool
	cmd := &cobra.Command{Use: "credentials [ROLE]", Short: "Print session credentials for AWS and Vault clients",
		Args: cobra.MaximumNArgs(1),
		Long: `Prints the credentials that 'lockstep login' stored for a role. If you do not
specify a role, your latest login is used. The command does not prompt or
contact the cluster, and fails if you are not logged in. When you use this
command in ~/.aws/config, select the Lockstep profile with --profile. Otherwise,
an AWS client could send one cluster's credentials to another cluster. For
example:

  credential_process = lockstep credentials --profile prod --credential-process`,
		Example: `  lockstep credentials admin --profile prod --credential-process
  export VAULT_TOKEN=$(lockstep credentials --token)
  eval "$(lockstep credentials --export)"`,
		RunE: func(_ *cobra.Command, args []string) error {
			if a.WantsJSON() == (process || export || token) {
				return cli.UsageErrorf("specify one of --credential-process, --export, --token and -o json")
			}
			l, err := a.validLogin(profile.ParseRole(strings.Join(args, ""), a.Account()))
			if err != nil {
				return err
			}
			switch c := cli.SessionCredentials(&l.Session); {
			case process:
				_, err = a.Out.Write(c.ProcessJSON())
			case export:
				_, err = a.Out.Write(c.AWSExports())
			case token:
				_, err = fmt.Fprintln(a.Out, string(c.SessionToken))
			default:
				err = cli.PrintJSON(a.Out, l.Session)
			}
			return err
		}}
	f := cmd.Flags()
	f.BoolVar(&process, "credential-process", false, "print JSON for the credential_process setting of AWS clients")
	f.BoolVar(&export, "export", false, "print shell export commands that set the AWS_* variables")
	f.BoolVar(&token, "token", false, "print the token, for VAULT_TOKEN or a bearer header")
	cmd.MarkFlagsMutuallyExclusive("credential-process", "export", "token")
	return a.OutputFlag(a.ClusterFlags(cmd))
}

// validLogin returns the login for a role, or an error that names the command to run. It never prompts, because AWS's
// clients hide the standard error of a program that is still running.
func (a commands) validLogin(role profile.Role) (*profile.Login, error) {
	if _, _, err := a.Profile(); err != nil {
		return nil, err
	}
	switch l := a.Login(role); {
	case l == nil:
		return nil, fmt.Errorf("you are not logged in: run '%s'", a.LoginCommand(role))
	case l.Expired():
		return nil, fmt.Errorf("your login has expired: run '%s'", a.LoginCommand(l.Asked))
	default:
		return l, nil
	}
}
