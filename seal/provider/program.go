package provider

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/internal/text"
)

// A program encrypts this text of 112 bytes, which has no line end:
//
//	"lockstep-key-1 " | the cluster's id, 32 hex digits | " " | the wrapping key, 64 hex digits
//
// The id is inside because many devices take no associated data. Text survives the variables of a shell script, and
// the length suits both a block cipher without padding and RSA-2048 with OAEP.
const programHeader = "lockstep-key-1 "

// keyNameLine is the line of standard error in which a program may name the key that it encrypted with.
var keyNameLine = text.Pattern(`(?m)^key-name: ([A-Za-z0-9._/-]{1,64})\r?$`)

// program is a Provider that starts a child process for each call. A vendor's library thus never runs beside the keys,
// and no login grows stale. The contract is in DESIGN.md.
type program struct {
	path    string
	node    string
	env     []string
	timeout time.Duration

	turn chan struct{} // full while a child exists, so that two calls cannot both try a wrong PIN
	stop stopFile      // guarded by turn
}

func newProgram(path string, node Node) (Provider, error) {
	stop, err := filepath.Abs(filepath.Join(node.DataDir, stopFileName))
	if err != nil {
		return nil, err
	}
	return &program{path: path, node: node.Name, env: node.ProgramEnv, timeout: programTimeout,
		turn: make(chan struct{}, 1), stop: stopFile{path: stop}}, nil
}

// Clusters implements Provider.
func (*program) Clusters(context.Context) []string { return nil }

// Encrypt implements Provider. A key that the program does not name is named after the node, because the same program
// may have another key on each machine.
func (p *program) Encrypt(ctx context.Context, cluster string, key []byte) (string, []byte, error) {
	text := hex.AppendEncode([]byte(programHeader+cluster+" "), key)
	defer secret.Wipe(text)
	out := p.call(ctx, "encrypt", text)
	switch {
	case out.err != nil:
		return "", nil, out.err
	case bytes.Contains(out.stdout, text[len(text)-2*len(key):]):
		out.stdout.Wipe()
		return "", nil, fmt.Errorf("'%s encrypt' printed its input unencrypted", p.path)
	case out.keyName != "":
		return SchemeExec + out.keyName, out.stdout, nil
	}
	return SchemeExec + p.node, out.stdout, nil
}

// Decrypt implements Provider.
func (p *program) Decrypt(ctx context.Context, cluster, name string, ciphertext []byte) (secret.Bytes, error) {
	out := p.call(ctx, "decrypt", ciphertext, "LOCKSTEP_KEY_NAME="+strings.TrimPrefix(name, SchemeExec))
	if out.err != nil {
		return nil, out.err
	}
	defer out.stdout.Wipe()
	key, err := parseProgramText(out.stdout, cluster)
	if err != nil {
		return nil, fmt.Errorf("%s decrypt %w", p.path, err)
	}
	return key, nil
}

func parseProgramText(text []byte, cluster string) (secret.Bytes, error) {
	digits, ok := bytes.CutPrefix(bytes.TrimRight(text, "\r\n"), []byte(programHeader+cluster+" "))
	if ok && len(digits) == 2*keySize {
		key := make(secret.Bytes, keySize)
		if _, err := hex.Decode(key, digits); err == nil {
			return key, nil
		}
		key.Wipe()
	}
	return nil, errors.New("did not return the original plaintext: the program uses a different key, or prints " +
		"messages to standard output")
}

// CheckProgram returns the reason why the program of an exec: address would not be started. It runs nothing, and
// accepts every other address.
func CheckProgram(at string) error {
	if path, ok := strings.CutPrefix(at, SchemeExec); ok {
		return checkTrusted(path)
	}
	return nil
}
