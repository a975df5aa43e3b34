package gate

import (
	"context"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// A member can query the other members for data that only they hold, such as recent uses of a key. Questions and
// responses are CBOR, encrypted with the keyring. These labels keep the two kinds of message apart from each other and
// from other encrypted tokens. Each response is cryptographically bound to its question.
const (
	questionPurpose = "member question"
	answerPurpose   = "member answer"
)

// schemaField is the map key of a question's schema version. A question is encoded as the CBOR map {schemaField: 1, N:
// parameters}, where the number N identifies the kind of question.
const schemaField = 0

const askTimeout = time.Second // how long a member may take to respond

// questionHandler handles one kind of question from other members.
type questionHandler func(ctx context.Context, s *Gate, v *catalog.View, question cbor.RawMessage) (any, error)

// NewQuestionHandler adapts a typed function into the handler for one kind of question. See Table.QuestionHandlers.
func NewQuestionHandler[Q any](answer func(context.Context, *Gate, *catalog.View, *Q) (any, error)) questionHandler {
	return func(ctx context.Context, s *Gate, v *catalog.View, question cbor.RawMessage) (any, error) {
		q := new(Q)
		if err := cbor.Unmarshal(question, q); err != nil {
			return nil, errUnreadableMessage(err)
		}
		return answer(ctx, s, v, q)
	}
}

// AskMembers sends a question to the other members and passes each response to the function take. The parameter number
// identifies the kind of question; see Table.QuestionHandlers. The result silent counts the members whose response was
// missing, unreadable or rejected by that function. Such members do not fail the call.
func AskMembers[A any](r *Request, number uint64, question any, take func(A) bool) (silent int, err error) {
	return AskMembersWithin(r, askTimeout, number, question, take)
}

// AskMembersWithin is AskMembers for a question that takes the members longer than a second.
func AskMembersWithin[A any](r *Request, timeout time.Duration, number uint64, question any, take func(A) bool) (
	silent int, err error) {
	sealed, err := sealMessage(r.View, questionPurpose, nil, map[uint64]any{schemaField: 1, number: question})
	if err != nil {
		return 0, err
	}
	answers, silent := r.Cluster.Ask(r.Ctx, timeout, sealed)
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

// Answer handles an encrypted question from another member and returns the encrypted response.
func (s *Gate) Answer(ctx context.Context, sealed []byte) ([]byte, error) {
	pin, err := s.Catalog.Pin()
	if err != nil {
		return nil, err
	}
	defer pin.Unpin()
	var question map[uint64]cbor.RawMessage
	if err := openMessage(pin.View(), questionPurpose, nil, sealed, &question); err != nil {
		return nil, err
	}
	for number, answer := range s.QuestionHandlers {
		if asked, ok := question[number]; ok {
			a, err := answer(ctx, s, pin.View(), asked)
			if err != nil {
				return nil, err
			}
			return sealMessage(pin.View(), answerPurpose, sealed, a)
		}
	}
	// The question comes from a later release.
	return nil, kms.Errorf(kms.CodeUnsupported, "This release does not support the request from another node.")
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
		return errUnreadableMessage(err)
	}
	return err
}

func errUnreadableMessage(err error) error {
	return kms.Errorf(kms.CodeInvalidRequest, "A message from another node cannot be decoded.").WithCause(err)
}
