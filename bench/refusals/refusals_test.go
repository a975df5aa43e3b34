package main

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestBranchesAreClassified(t *testing.T) {
	t.Chdir(t.TempDir())
	for function, want := range map[string][]kind{
		`error { if a { return errors.New("no") }; return nil }`:           {refusal},
		`(int, error) { if a { return 0, notFound(a) }; return 1, nil }`:   {refusal},
		`error { if a { return nil } else { return ErrSealed } }`:          {refusal},
		`error { if a { return nil }; return errors.New("no") }`:           {refusal},
		`error { if err != nil { return ErrCorrupt }; return nil }`:        {refusal},
		`error { if a { return kms.Errorf(kms.CodeDenied, "%v", err) } }`:  {refusal},
		`error { if a { err = errShort; return err } }`:                    {refusal},
		`bool { switch { case a: return false; default: return true } }`:   {refusal},
		`Decision { if a { return ExplicitDeny }; return Allow }`:          {refusal},
		`{ if a { run(func() error { if b { return tooLong() } }) } }`:     {refusal},
		`error { if err != nil { return err }; return next() }`:            {passedOn},
		`error { if err != nil { return fmt.Errorf("open: %w", err) } }`:   {passedOn},
		`error { select { case <-a: return ctx.Err(); case <-b: fail() }}`: {passedOn, refusal},
		`(int, error) { if a { return other() }; return 1, nil }`:          nil,
		`error { return errors.New("only builds an error") }`:              nil,
		`int { if a { return size() }; return 0 }`:                         nil,
	} {
		write(t, "a.go", "package a\nfunc f() "+function)
		branches, err := branchesOf("a.go")
		var got []kind
		for _, b := range branches {
			got = append(got, b.kind)
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %q, %v; want %q", function, got, err, want)
		}
	}
}

func TestReportMergesProfiles(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "a.go", `package a
func f() error {
	if a { return errA }
	if b { return errB }
	if c { return err }
}`)
	profile := func(name string, blocks ...string) {
		write(t, name, strings.Join(append([]string{"mode: set"}, blocks...), "\n"+module+"a.go:"))
	}
	profile("first", "3.7,3.22 1 1", "4.2,4.7 1 1", "4.7,4.22 1 0", "5.7,5.21 1 0")
	profile("second", "3.7,3.22 1 0", "4.7,4.22 1 1", "5.7,5.21 1 0")
	profile("outdated", "3.7,3.22 1 1")
	const passed = "No test reaches 1 of 1 branches that pass on an error.\n"
	for _, tc := range []struct {
		profiles string
		all      bool
		want     string // empty if the report must fail
	}{
		{"first", false, "a.go:4: f: return errB\nNo test reaches 1 of 2 refusals.\n" + passed},
		{"first second", false, "No test reaches 0 of 2 refusals.\n" + passed},
		{"first second", true, "a.go:5: f: return err\nNo test reaches 0 of 2 refusals.\n" + passed},
		{"outdated", false, ""},
	} {
		covered, err := readProfiles(strings.Fields(tc.profiles))
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		err = report(&out, []string{"a.go"}, covered, tc.all)
		if out.String() != tc.want || (err != nil) != (tc.want == "") {
			t.Errorf("%s: got %q, %v; want %q", tc.profiles, out.String(), err, tc.want)
		}
	}
}
