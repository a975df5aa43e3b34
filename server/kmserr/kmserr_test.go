package kmserr

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"strconv"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// TestEveryReplicaErrorHasACode reads the error kinds of package rpc from its source. Each kind must map to an API
// error code, and only the unknown-outcome kind may map to an unknown outcome.
func TestEveryReplicaErrorHasACode(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "../cluster/rpc/errors.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	ast.Inspect(file, func(n ast.Node) bool {
		spec, ok := n.(*ast.ValueSpec)
		if !ok {
			return true
		}
		if id, ok := spec.Type.(*ast.Ident); !ok || id.Name != "Kind" {
			return true
		}
		text, _ := strconv.Unquote(spec.Values[0].(*ast.BasicLit).Value)
		kind := rpc.Kind(text)
		found++
		got := kms.AsError(From(&rpc.Error{Kind: kind, Msg: "what happened"}))
		if _, ok := rpcErrorCodes[kind]; !ok || got.Code == kms.CodeInternal {
			t.Errorf("%s has no code outside", kind)
		}
		if unknown := got.Code == kms.CodeOutcomeUnknown; unknown != (kind == rpc.KindOutcomeUnknown) {
			t.Errorf("%s becomes %s", kind, got.Code)
		}
		if got.Code.Class() == kms.ClassUnavailable && (got.Reason == "" || got.RetryAfter <= 0) {
			t.Errorf("%s says neither why nor when to retry: %+v", kind, got)
		}
		return true
	})
	if found != len(rpcErrorCodes) {
		t.Errorf("%d kinds in the source, %d in the table", found, len(rpcErrorCodes))
	}
	if got := From(errors.New("inside")); kms.CodeOf(got) != kms.CodeInternal {
		t.Errorf("a foreign error becomes %v", got)
	}
	if From(nil) != nil {
		t.Error("nil becomes an error")
	}
}
