package cluster

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"testing"
)

func TestFrameRoundTrip(t *testing.T) {
	frames := []*frame{
		{typ: frameCall, prio: Low, kind: 7, id: 1 << 60, payload: []byte("x")},
		{typ: framePing},
		{typ: frameResponse, prio: High, payload: make([]byte, MaxPayload+1)},
	}
	var stream []byte
	for _, f := range frames {
		stream = f.appendTo(stream)
	}
	r := bufio.NewReader(bytes.NewReader(stream))
	for i, want := range frames {
		got, err := readFrame(r)
		if err != nil {
			t.Fatalf("frame %d: %v", i, err)
		}
		if got.typ != want.typ || got.prio != want.prio || got.kind != want.kind || got.id != want.id ||
			!bytes.Equal(got.payload, want.payload) {
			t.Fatalf("frame %d = %+v, want it unchanged by the round trip", i, got)
		}
	}
	if _, err := readFrame(r); err != io.EOF {
		t.Fatalf("at the end: %v, want EOF", err)
	}
}

func TestResponseRoundTrip(t *testing.T) {
	errs := map[string]struct {
		err  error
		want error
	}{
		"unknown":    {wrapAsUnknownOutcome(io.EOF), ErrUnknown},
		"not leader": {&NotLeaderError{}, ErrNotLeader},
		"bare":       {ErrNotLeader, ErrNotLeader},
		"closed":     {ErrClosed, ErrClosed},
		"too large":  {ErrTooLarge, ErrTooLarge},
		// An error that is both must stay ErrUnknown, because ErrNotLeader would promise that nothing happened.
		"unknown not leader": {wrapAsUnknownOutcome(&NotLeaderError{}), ErrUnknown},
	}
	for name, tt := range errs {
		if _, err := decodeResponse(encodeResponse(nil, tt.err)); !errors.Is(err, tt.want) {
			t.Errorf("%s decoded as the wrong error: %v", name, err)
		}
	}
	var leader *NotLeaderError
	_, err := decodeResponse(encodeResponse(nil, &NotLeaderError{LeaderID: "n", LeaderAddr: "h:1"}))
	if !errors.As(err, &leader) || *leader != (NotLeaderError{"n", "h:1"}) {
		t.Errorf("decoded error = %v, want a NotLeaderError naming n at h:1", err)
	}
	if _, err := decodeResponse(encodeResponse(make([]byte, MaxPayload+1), nil)); !errors.Is(err, ErrUnknown) {
		t.Errorf("oversized response: error = %v, want ErrUnknown", err)
	}
}

func FuzzReadFrame(f *testing.F) {
	f.Add((&frame{typ: frameCall, prio: Low, kind: 7, id: 3, payload: []byte("x")}).appendTo(nil))
	f.Add((&frame{typ: framePing}).appendTo(nil)[:9])
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, data []byte) {
		got, err := readFrame(bufio.NewReader(bytes.NewReader(data)))
		if err != nil {
			return
		}
		if encoded := got.appendTo(nil); !bytes.Equal(encoded, data[:len(encoded)]) {
			t.Fatalf("a frame has two encodings: %x, %x", encoded, data)
		}
	})
}

func FuzzPreface(f *testing.F) {
	f.Add(connectionHeader{kind: 'R', clusterID: "c", fromID: "a", toID: "b"}.encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		got, err := readConnectionHeader(bytes.NewReader(data))
		if err == nil && !bytes.HasPrefix(data, got.encode()) {
			t.Fatalf("%x was re-encoded as %x", data, got.encode())
		}
	})
}

func FuzzDecodeResponse(f *testing.F) {
	f.Add([]byte{statusNotLeader, 'a', 0, 'b'})
	f.Add([]byte{statusOK})
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, data []byte) {
		body, err := decodeResponse(data)
		if err == nil && (len(data) == 0 || data[0] != statusOK || !bytes.Equal(body, data[1:])) {
			t.Fatalf("%x was wrongly decoded as the successful response %x", data, body)
		}
	})
}
