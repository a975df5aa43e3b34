package migratecmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
)

const (
	awsMaxInputBytes = 128 << 20 // bytes of input
	awsConcurrency   = 8
)

// awsRow is one line of input, such as a row of a database table. Unknown JSON fields are passed through.
type awsRow struct {
	Ciphertext []byte            `json:"ciphertext"`
	Context    map[string]string `json:"encryption_context"`
	Earlier    []byte            `json:"new_ciphertext"`

	line []byte
	err  error
}

// parseAWSRows parses all lines up front, so that a malformed file is rejected before any request goes to AWS.
func parseAWSRows(raw []byte) (rows []*awsRow, err error) {
	if len(raw) > awsMaxInputBytes {
		return nil, fmt.Errorf("is larger than %d MiB: split it", awsMaxInputBytes>>20)
	}
	content, err := text.Decode(raw)
	if err != nil {
		return nil, err
	}
	number := 0
	for line := range bytes.Lines(content) {
		number++
		if line = bytes.TrimSpace(line); len(line) == 0 {
			continue
		}
		row := &awsRow{line: line}
		if json.Unmarshal(line, row) != nil || len(row.Ciphertext) == 0 {
			return nil, fmt.Errorf(`line %d must have the form `+
				`{"ciphertext": "BASE64", "encryption_context": {"NAME": "VALUE"}}`, number)
		}
		rows = append(rows, row)
	}
	if len(rows) == 0 {
		return nil, errors.New("is empty")
	}
	return rows, nil
}

// setResult writes the result of a re-encryption into the row's JSON line. An error normally removes the new_ciphertext
// that an earlier run wrote. After a fatal error, such as an outage, the field stays, because the error says nothing
// about that ciphertext.
func (r *awsRow) setResult(moved []byte, key string, err error) {
	var members map[string]json.RawMessage
	_ = json.Unmarshal(r.line, &members) // parseAWSRows has already parsed the line as an object.
	if !isFatalAWSError(err) {
		delete(members, "new_ciphertext")
		delete(members, "new_key_id")
	}
	delete(members, "migration_error")
	if r.err = err; err != nil {
		members["migration_error"], _ = json.Marshal(cli.OneLine(err))
	} else {
		members["new_ciphertext"], _ = json.Marshal(moved)
		members["new_key_id"], _ = json.Marshal(key)
	}
	r.line, _ = json.Marshal(members)
}

func (e *awsReEncryption) readRows(name string) ([]*awsRow, error) {
	in := e.app.In
	if name == "-" {
		name = "standard input"
	} else {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in = f
	}
	raw, err := io.ReadAll(io.LimitReader(in, awsMaxInputBytes+1))
	if err != nil {
		return nil, err
	}
	rows, err := parseAWSRows(raw)
	if err != nil {
		return nil, fmt.Errorf("%s %w", name, err)
	}
	return rows, nil
}

// reEncryptLines re-encrypts the rows of a file and prints them in order. After a fatal error, the remaining rows are
// not attempted and are printed with that error.
func (e *awsReEncryption) reEncryptLines(ctx context.Context, name string) error {
	rows, err := e.readRows(name)
	if err != nil {
		return err
	}
	var fatal error
	done, failed := 0, 0
	for batch := range slices.Chunk(rows, awsConcurrency) {
		var running sync.WaitGroup
		for _, row := range batch {
			if row.Context == nil {
				row.Context = e.context
			}
			if fatal != nil {
				row.setResult(nil, "", fatal)
				continue
			}
			running.Go(func() { row.setResult(e.reEncrypt(ctx, row.Ciphertext, row.Context, row.Earlier)) })
		}
		running.Wait()
		for _, row := range batch {
			if _, err := e.app.Out.Write(cli.DocumentBytes(string(row.line))); err != nil {
				return err
			}
			if row.err != nil {
				failed++
			}
			if isFatalAWSError(row.err) {
				fatal = row.err
			}
			if done++; done%1000 == 0 && fatal == nil {
				fmt.Fprintf(e.app.Progress(), "%d of %d lines, %d failed\n", done, len(rows), failed)
			}
		}
	}
	if failed > 0 {
		return errors.Join(fmt.Errorf(`%d of %s %s not re-encrypted: see the "migration_error" field of each failed `+
			`line`, failed,
			text.Count(len(rows), "line"), text.Plural(failed, "was", "were")), fatal)
	}
	return nil
}
