package main

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
)

// These tests give the commands input that has two readings. It must be stored as it was meant, or not at all.

func TestAmbiguousValuesAreRefused(t *testing.T) {
	root := newRoot(t)
	root.does("secret put kv/a A=b")
	const vault = `{"data":{"A":"hunter2"},"metadata":{"created_time":"2026-01-01T00:00:00Z","destroyed":false}}`

	for _, tt := range []struct{ arguments, input, remedy string }{
		{"--env-file -", "JWT_SECRET=${hunter2}", "--expand, or put the value in single quotes"},
		{"--env-file - --expand", "A=pa$$hunter2", "single quotes"},
		{"--env-file -", `A='hunter2\\Qp9'`, "use double quotes"},
		{"A=@-", "\xff\xfeh\x00i\x00", "iconv"},
		{"A=-", "\ufeffhunter2", "base64"},
		{"--in -", root.does("secret get kv/a -o json"), "without -o json"},
		{"--in -", `{"request_id":"1","lease_id":"","renewable":false,"data":` + vault + `}`, "jq .data.data"},
		{"--in -", vault, "'jq .data'"},
		{"--in -", "A=${hunter2}", "--env-file"},
	} {
		code, _, said := lockstep(t, root.env, tt.input, strings.Fields("secret put kv/a "+tt.arguments)...)
		said = strings.Join(strings.Fields(said), " ")
		if code != 1 || !strings.Contains(said, tt.remedy) || strings.Contains(said, "hunter2") {
			t.Errorf("%q: got status %d and %q; want 1 and %q, without the value", tt.input, code, said, tt.remedy)
		}
	}
	root.gets(0, "secret get kv/a", `{"A":"b"}`)
}

func TestOrdinaryValuesPassInSilence(t *testing.T) {
	root := newRoot(t)
	for _, tt := range []struct{ arguments, input, stored string }{
		{"--env-file -", `A="-----BEGIN KEY-----\nYQ==\n-----END KEY-----\n"`,
			"-----BEGIN KEY-----\nYQ==\n-----END KEY-----\n"},
		{"--env-file -", "\ufeffA='C:\\new ${B}'\r\n", `C:\new ${B}`},
		{"A=-", "a\n\ufeffb\r\n", "a\n\ufeffb\r\n"},
		{"--in -", `{"A":"b","value":"c","version":{"version":2},"data":{},"metadata":{}}`, "b"},
	} {
		code, _, said := lockstep(t, root.env, tt.input, strings.Fields("secret put kv/a "+tt.arguments)...)
		if got := root.does("secret get kv/a --field A"); code != 0 || said != "" || got != tt.stored {
			t.Errorf("%q: got status %d, %q and the value %q; want 0, silence and %q",
				tt.input, code, said, got, tt.stored)
		}
	}
}

func TestTagsKeepCommasAndQuotes(t *testing.T) {
	n := &node{}
	for _, line := range []string{"key create", "user create ann", "policy create p -"} {
		args := append(strings.Fields(line), "--tag", "owner=cn=ann,ou=ops", "--tag", `rack=19"`)
		lockstep(t, serve(t, n), "{}", args...)
		sent, _ := json.Marshal(n.calls[len(n.calls)-1].Request)
		if want := `{"owner":"cn=ann,ou=ops","rack":"19\""}`; !strings.Contains(string(sent), want) {
			t.Errorf("%s: got %s, want the tags %s", line, sent, want)
		}
	}
}

func TestImportNeedsTheEncodingOfText(t *testing.T) {
	root := newRoot(t)
	key := sha256.Sum256([]byte("key"))
	inHex, inBase64 := hex.EncodeToString(key[:]), base64.StdEncoding.EncodeToString(key[:])

	for name, tt := range map[string]struct{ file, encoding, want string }{
		"hex":       {inHex + "\r\n", "hex", string(key[:])},
		"base64":    {inBase64 + "\n", "base64", string(key[:])},
		"base64url": {base64.RawURLEncoding.EncodeToString(key[:]), "base64", string(key[:])},
		"webhook":   {inHex, "raw", inHex},
	} {
		root.does("key create --origin EXTERNAL --key-spec HMAC_256 --key-usage GENERATE_VERIFY_MAC --alias " + name)
		file, line := root.piping(tt.file), "key import "+name+" --material -"
		file.gets(1, line, "--encoding")
		root.gets(0, "key describe "+name, "PendingImport")

		file.does(line + " --encoding " + tt.encoding)
		root.does("key delete-material " + name)
		root.piping(strings.Repeat("0f", 32)).gets(1, line, "--encoding")
		file.does(line)

		mac := hmac.New(sha256.New, []byte(tt.want))
		mac.Write([]byte(root.input))
		root.gets(0, "generate-mac "+name+" --algorithm HMAC_SHA_256", base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	}

	root.does("key create --origin EXTERNAL --alias aes")
	root.piping(inHex).gets(1, "key import aes --material -", "--encoding hex")
	root.piping(inBase64).gets(1, "key import aes --material - --encoding hex", "is not hex")
	root.piping(inHex).gets(1, "key import aes --material - --encoding base64", "not base64")
	root.piping(inHex).gets(2, "key import aes --material - --encoding b64", "raw, hex or base64")
	root.piping("whsec_"+inBase64).gets(1, "key import aes --material - --encoding base64", "remove that prefix")
	root.piping(inHex[:32]).does("key import aes --material -") // Only the text itself has the right size.
}

func TestReEncryptDropsAContextOnlyOnRequest(t *testing.T) {
	root := newRoot(t)
	root.does("key create --alias app")
	old := root.piping(root.does("encrypt app --context row=17"))

	const move = "re-encrypt app --source-context row=17"
	old.gets(2, move, "--no-context")
	root.piping(old.does(move+" --context row=17")).gets(0, "decrypt --context row=17", root.input)
	root.piping(old.does(move+" --no-context")).gets(0, "decrypt", root.input)

	for member, want := range map[string]int{"": 400, `,"destination_encryption_context":null`: 400,
		`,"destination_encryption_context":{}`: 200} {
		body := `{"ciphertext":"` + strings.TrimSpace(old.input) + `","source_encryption_context":{"row":"17"}` +
			member + "}"
		q, _ := http.NewRequest(http.MethodPost, root.env["LOCKSTEP_ADDR"]+"/v1/keys/alias%2Fapp/re-encrypt",
			strings.NewReader(body))
		q.SetBasicAuth(root.env["LOCKSTEP_ACCESS_KEY_ID"], root.env["LOCKSTEP_SECRET_ACCESS_KEY"])
		response, err := http.DefaultClient.Do(q)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode != want {
			t.Errorf("with %q: got status %d, want %d", member, response.StatusCode, want)
		}
	}
}
