package kmip

import (
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	newestMinor = 4  // The door speaks KMIP 1.0 to 1.4.
	maxBatch    = 32 // The audit records of more refusals would exceed the bound for a request.
	maxResponse = 1 << 20

	envelopeSize = 88 // a response without items
	// resultSize is the most that the result of a change takes, apart from what it repeats of the request.
	resultSize = 128
)

// These are the values of Batch Error Continuation Option, apart from the default of stopping.
const (
	continueBatch = 1
	undoBatch     = 3
)

// message is one request with its batch of operations.
type message struct {
	*session
	admission   *door.Admission
	minor       int      // the version in which the response is written
	room        int      // the bytes that are left for the response
	placeholder string   // the object that an operation without an id means
	secrets     [][]byte // what to wipe once the response is sent
	hangUp      bool
}

func (m *message) release() {
	for _, s := range m.secrets {
		secret.Wipe(s)
	}
	m.admission.Release()
}

func version(minor int) ttlv.Item {
	return ttlv.ProtocolVersion.Of(ttlv.ProtocolVersionMajor.Int(1), ttlv.ProtocolVersionMinor.Int(minor))
}

func (m *message) serve() ttlv.Item {
	parts := make([]ttlv.Item, 1, 2)
	header, batch, err := m.decode()
	if err != nil {
		m.hangUp = true
		r := &request{message: m, op: kms.OpQueryKMIP, invalid: err}
		_, err = call[kms.Empty](r, nil)
		first := ttlv.RequestMessage.Of(batch...).Find(ttlv.BatchItem)
		parts = append(parts, result(first, nil, err))
		batch = nil
	}
	for _, item := range batch {
		answer, ok := m.serveItem(item)
		parts = append(parts, answer)
		if !ok && (m.hangUp || header.Find(ttlv.BatchErrorContinuationOption).Number != continueBatch) {
			break
		}
	}
	parts[0] = ttlv.ResponseHeader.Of(version(m.minor), ttlv.TimeStamp.Date(time.Now().UnixMilli()),
		ttlv.BatchCount.Int(len(parts)-1))
	return ttlv.ResponseMessage.Of(parts...)
}

// decode ignores the header's credentials, because the certificate alone says who a client is. It runs although the
// message was not admitted, so that the refusal is in the client's version. Its cost is bounded by ttlv.MaxItems.
func (m *message) decode() (header ttlv.Item, batch []ttlv.Item, err error) {
	items, err := ttlv.Decode(m.admission.Body)
	if err != nil {
		return header, nil, kms.Errorf(kms.CodeInvalidRequest, "The message is malformed: %s.", err)
	}
	if len(items) < 2 || items[0].Tag != ttlv.RequestHeader {
		return header, nil, kms.Errorf(kms.CodeInvalidRequest, "The message is not a KMIP request in TTLV.")
	}
	header = items[0]
	batch = items[1:]
	minor := header.Find(ttlv.ProtocolVersion, ttlv.ProtocolVersionMinor).Number
	if header.Find(ttlv.ProtocolVersion, ttlv.ProtocolVersionMajor).Number == 1 && minor >= 0 {
		m.minor = int(min(minor, newestMinor))
	} else if len(batch) > 1 || batch[0].Find(ttlv.Operation).Number != codeDiscoverVersions {
		return header, batch, kms.Errorf(kms.CodeInvalidRequest, "Set the client to a KMIP version from 1.0 to 1.4.")
	}
	if most := header.Find(ttlv.MaximumResponseSize).Number; most > 0 {
		m.room = min(m.room, int(most))
	}
	m.room -= envelopeSize
	switch {
	case len(batch) > maxBatch || header.Find(ttlv.BatchCount).Number != int64(len(batch)),
		slices.ContainsFunc(batch, func(i ttlv.Item) bool { return i.Tag != ttlv.BatchItem }):
		err = kms.Errorf(kms.CodeInvalidRequest,
			"The batch count must match the number of items, and can be at most %d.", maxBatch)
	case len(batch) > 1 && header.Find(ttlv.BatchErrorContinuationOption).Number == undoBatch:
		err = featureNotSupported.errorf("The Batch Error Continuation Option Undo is not supported.")
	}
	return header, batch, err
}

func (m *message) serveItem(item ttlv.Item) (_ ttlv.Item, ok bool) {
	o := operationOf(item.Find(ttlv.Operation).Number)
	r := &request{message: m, op: o.op}
	parts := r.open(item)
	parts.need(ttlv.Operation, ttlv.Enumeration)
	id := parts.take(ttlv.UniqueBatchItemID, ttlv.ByteString)
	if parts.take(ttlv.MessageExtension, ttlv.Structure).Find(ttlv.CriticalityIndicator).Number != 0 {
		r.refuse(featureNotSupported, "Message extensions are not supported.")
	}
	payload := parts.take(ttlv.RequestPayload, ttlv.Structure)
	// A change is refused beforehand, because a client takes a response that is too large for a failure.
	if o.op.Mutates && m.room < resultSize+id.Size()+payload.Find(ttlv.Attribute).Size() {
		r.refuse(responseTooLarge, tooLarge)
	}
	m.admission.Expect(o.op)
	items, err := o.serve(r, r.open(payload))
	answer := result(item, items, err)
	if err == nil && answer.Size() > m.room {
		err = responseTooLarge.errorf(tooLarge)
		answer = result(item, nil, err)
	}
	m.room -= answer.Size()
	if err != nil {
		m.placeholder = "" // A batch that goes on must not act on an earlier object.
	}
	return answer, err == nil
}

const tooLarge = "The response is too large."

// result returns the response to one item of a batch.
func result(to ttlv.Item, payload []ttlv.Item, err error) ttlv.Item {
	operation, id := to.Find(ttlv.Operation), to.Find(ttlv.UniqueBatchItemID)
	if err == nil {
		return ttlv.BatchItem.Of(operation, id, ttlv.ResultStatus.Enum(0), ttlv.ResponsePayload.Of(payload...))
	}
	return ttlv.BatchItem.Of(operation, id, ttlv.ResultStatus.Enum(1), ttlv.ResultReason.Enum(uint32(reasonOf(err))),
		ttlv.ResultMessage.Text(messageOf(err)))
}
