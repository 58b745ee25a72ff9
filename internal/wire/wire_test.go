package wire

import (
	"bytes"
	"errors"
	"testing"
)

func FuzzFrame(f *testing.F) {
	f.Add(AppendFrame(nil, &Frame{Kind: FrameOutput, Run: 1, Seq: 7, AtMillis: 300, Data: []byte("x\xff\x00")}))
	f.Add(AppendFrame(nil, &Frame{Kind: FrameSkip, Seq: 9, SeqSpan: 3, SkippedBytes: 1 << 40}))
	f.Add([]byte{1, 0x80})
	f.Fuzz(func(t *testing.T, b []byte) {
		frame, err := ParseFrame(b)
		if err != nil {
			if !errors.Is(err, ErrMalformed) {
				t.Fatalf("error = %v, want ErrMalformed", err)
			}
			return
		}
		reparsed, err := ParseFrame(AppendFrame(nil, &frame))
		if err != nil || reparsed.Seq != frame.Seq || reparsed.Run != frame.Run ||
			reparsed.AtMillis != frame.AtMillis || reparsed.SkippedBytes != frame.SkippedBytes ||
			reparsed.SeqSpan != frame.SeqSpan || !bytes.Equal(reparsed.Data, frame.Data) {
			t.Fatalf("a round trip changed %+v to %+v (error %v)", frame, reparsed, err)
		}
	})
}

func FuzzMessage(f *testing.F) {
	f.Add([]byte(`{"type":"hello","version":1,"launch":"20261123000000000000","nonce":"AAEC"}`))
	f.Add([]byte(`{"type":"beat","leader_age_ms":-1}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := Decode(b)
		if err != nil {
			if !errors.Is(err, ErrMalformed) {
				t.Fatalf("error = %v, want ErrMalformed", err)
			}
			return
		}
		if _, err := Encode(m); err != nil {
			t.Fatalf("re-encode the decoded message: %v", err)
		}
	})
}

func TestParseFrameRejectsMalformed(t *testing.T) {
	for name, b := range map[string][]byte{
		"empty":             {},
		"unknown kind":      {9, 0, 1, 0},
		"number zero":       AppendFrame(nil, &Frame{Kind: FrameOutput, Data: []byte("x")}),
		"skip of nothing":   AppendFrame(nil, &Frame{Kind: FrameSkip, Seq: 1}),
		"bytes after skip":  append(AppendFrame(nil, &Frame{Kind: FrameSkip, Seq: 1, SeqSpan: 1}), 1),
		"cut in the middle": {1, 0, 0x80},
		"too long":          AppendFrame(nil, &Frame{Kind: FrameOutput, Seq: 1, Data: make([]byte, MaxOutput+1)}),
	} {
		if _, err := ParseFrame(b); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: got %v, want ErrMalformed", name, err)
		}
	}
}

func TestTranscriptSeparatesParts(t *testing.T) {
	a := HandshakeTranscript("ab", "c", "m", nil, nil, nil)
	b := HandshakeTranscript("a", "bc", "m", nil, nil, nil)
	if bytes.Equal(a, b) {
		t.Fatal("two different tuples have the same transcript")
	}
}
