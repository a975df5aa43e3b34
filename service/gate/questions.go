package gate

import (
	"context"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// What a member knows alone, the others ask it for. Questions and answers are CBOR, sealed as tokens are: between nodes
// too nobody reads who uses what. An answer is tied to its question.
const (
	questionPurpose = "member question"
	answerPurpose   = "member answer"
)

// A question is a map: schemaMember has 1, and the number of the question what is asked.
const schemaMember = 0

// answerer answers one question of other members.
type answerer func(ctx context.Context, s *Gate, v *catalog.View, question cbor.RawMessage) (any, error)

// Answering binds what answers one question, see Table.Answers.
func Answering[Q any](answer func(context.Context, *Gate, *catalog.View, *Q) (any, error)) answerer {
	return func(ctx context.Context, s *Gate, v *catalog.View, question cbor.RawMessage) (any, error) {
		q := new(Q)
		if err := cbor.Unmarshal(question, q); err != nil {
			return nil, unreadable(err)
		}
		return answer(ctx, s, v, q)
	}
}

// AskMembers puts the question of a number to the other members, and hands on the answers that can be read. A member counts as silent
// whose answer cannot be, or is not taken: one that does not answer sensibly stops nothing.
func AskMembers[A any](r *Request, number uint64, question any, take func(A) bool) (silent int, err error) {
	sealed, err := sealMessage(r.View, questionPurpose, nil, map[uint64]any{schemaMember: 1, number: question})
	if err != nil {
		return 0, err
	}
	answers, silent := r.Cluster.Ask(r.Ctx, sealed)
	for _, a := range answers {
		var answer A
		err := openMessage(r.View, answerPurpose, sealed, a, &answer)
		if kms.CodeOf(err) == kms.CodeSealed {
			return silent, err
		}
		if err != nil || !take(answer) {
			silent++
		}
	}
	return silent, nil
}

// Answer answers the question of another member's service.
func (s *Gate) Answer(ctx context.Context, sealed []byte) ([]byte, error) {
	hold, err := s.Catalog.Hold()
	if err != nil {
		return nil, err
	}
	defer hold.Release()
	var question map[uint64]cbor.RawMessage
	if err := openMessage(hold.View(), questionPurpose, nil, sealed, &question); err != nil {
		return nil, err
	}
	for number, answer := range s.Answers {
		if asked, ok := question[number]; ok {
			a, err := answer(ctx, s, hold.View(), asked)
			if err != nil {
				return nil, err
			}
			return sealMessage(hold.View(), answerPurpose, sealed, a)
		}
	}
	return nil, kms.Errorf(kms.CodeUnsupported, "The question is not known to this release.") // a later one asks it
}

func sealMessage(v *catalog.View, purpose string, aad []byte, message any) ([]byte, error) {
	plain, err := catalog.Marshal(message, 512)
	if err != nil {
		return nil, err
	}
	return v.SealToken(purpose, aad, plain)
}

func openMessage(v *catalog.View, purpose string, aad, sealed []byte, into any) error {
	plain, err := v.OpenToken(purpose, aad, sealed)
	if err == nil {
		err = cbor.Unmarshal(plain, into)
	}
	if err != nil && kms.CodeOf(err) != kms.CodeSealed {
		return unreadable(err)
	}
	return err
}

func unreadable(err error) error {
	return kms.Errorf(kms.CodeInvalidRequest, "A message of another member cannot be read.").WithCause(err)
}
