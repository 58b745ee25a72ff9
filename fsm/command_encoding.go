package fsm

import (
	"errors"
	"fmt"
	"slices"

	"github.com/fxamacker/cbor/v2"
)

// commandVersion is the version of the format in which commands are encoded. It is the second byte of every encoded
// command.
const commandVersion = 1

// ErrUnknownCommand means that a log entry needs a newer version of Saltpeter. The state machine halts on such an
// entry.
var ErrUnknownCommand = errors.New("unknown command")

// encodedCommand is the CBOR part of a command in the log. It follows the code and version bytes.
type encodedCommand struct {
	_    struct{} `cbor:",toarray"`
	Env  Envelope
	Body cbor.RawMessage
}

var (
	// cborEncoder encodes deterministically, so that equal values give the same bytes on every node.
	cborEncoder = must(cbor.CoreDetEncOptions().EncMode())
	// commandDecoder decodes commands from CBOR. It must accept everything that cborEncoder writes, because an
	// undecodable command halts the cluster. That includes invalid UTF-8, for example in a launcher's error or a
	// machine's name.
	commandDecoder = must(cbor.DecOptions{
		DupMapKey:        cbor.DupMapKeyEnforcedAPF,
		MaxArrayElements: 1 << 20,
		MaxMapPairs:      1 << 20,
		MaxNestedLevels:  16,
		UTF8:             cbor.UTF8DecodeInvalid,
	}.DecMode())
)

// Encode returns a command as it is stored in a log entry: its code, the envelope version, and then the CBOR array
// [envelope, body].
func Encode(env Envelope, c Command) ([]byte, error) {
	// Marshaling an encodedCommand would produce the same bytes, but would parse the body again to validate it.
	envelope, envErr := cborEncoder.Marshal(&env)
	body, bodyErr := cborEncoder.Marshal(c)
	if err := errors.Join(envErr, bodyErr); err != nil {
		return nil, fmt.Errorf("encode command %d: %w", c.Code(), err)
	}
	const cborArrayOfTwo = 0x82
	header := []byte{byte(c.Code()), commandVersion, cborArrayOfTwo}
	return slices.Concat(header, envelope, body), nil
}

// Decode is the inverse of Encode. An unknown code or version results in an error that wraps ErrUnknownCommand.
func Decode(b []byte) (Envelope, Command, error) {
	if len(b) < 2 {
		return Envelope{}, nil, fmt.Errorf("decode command: %d bytes", len(b))
	}
	code, version, payload := b[0], b[1], b[2:]

	newCommand := commandFactory(Code(code))
	if newCommand == nil || version != commandVersion {
		return Envelope{}, nil, fmt.Errorf(
			"%w: code %d version %d (this program knows codes up to %d, version %d: "+
				"it is older than what the cluster has used)",
			ErrUnknownCommand, code, version, NewestCode, commandVersion)
	}

	var encoded encodedCommand
	if err := commandDecoder.Unmarshal(payload, &encoded); err != nil {
		return Envelope{}, nil, fmt.Errorf("decode command %d: %w", code, err)
	}
	c := newCommand()
	if err := commandDecoder.Unmarshal(encoded.Body, c); err != nil {
		return Envelope{}, nil, fmt.Errorf("decode command %d: %w", code, err)
	}
	return encoded.Env, c, nil
}

// DecodeBody decodes a command that has no envelope yet. Nodes forward commands in this form, and the leader adds the
// envelope.
func DecodeBody(code Code, body []byte) (Command, error) {
	newCommand := commandFactory(code)
	if newCommand == nil {
		return nil, fmt.Errorf("%w: code %d", ErrUnknownCommand, code)
	}
	c := newCommand()
	if err := commandDecoder.Unmarshal(body, c); err != nil {
		return nil, fmt.Errorf("decode command %d: %w", code, err)
	}
	return c, nil
}

// must returns v, or panics if err is not nil. Use it only for errors that indicate a bug which this package's tests
// would catch.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
