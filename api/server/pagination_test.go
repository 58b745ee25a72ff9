package server

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// FuzzCursor checks that any text is either a cursor that survives a round trip, or is rejected with CodeInvalid.
func FuzzCursor(f *testing.F) {
	f.Add("")
	f.Add(encodeCursor(cursorJobs, "backup/☃"))
	f.Add(encodeNumericCursor(cursorRuns, 1<<64-1))
	f.Add("cjAx")
	f.Add("====")
	f.Fuzz(func(t *testing.T, text string) {
		for _, kind := range []byte{cursorJobs, cursorRuns, cursorMachines, cursorSkips, cursorConfig} {
			key, err := decodeCursor(kind, text)
			if err != nil && model.CodeOf(err) != model.CodeInvalid {
				t.Fatalf("decodeCursor(%c, %q) = %v, want nil or CodeInvalid", kind, text, err)
			}
			if again, err2 := decodeCursor(kind, encodeCursor(kind, key)); err == nil && key != "" &&
				(err2 != nil || again != key) {
				t.Fatalf("round trip of key %q from cursor %q = %q, %v", key, text, again, err2)
			}
			if n, err := decodeNumericCursor(kind, text, 63); err == nil && text != "" && n == 0 {
				t.Fatalf("decodeNumericCursor(%c, %q) = 0 without an error", kind, text)
			}
		}
	})
}

// FuzzBody checks that decoding a body never panics, and that every rejection has CodeInvalid and a message.
func FuzzBody(f *testing.F) {
	for _, seed := range []string{
		`{"note":"x","machines":["a"],"for":"2h"}`, `{"for":1e400}`, `{"for":-1}`, `null`, `[1]`,
		`{"until":"2026-01-01T00:00:00Z"}`, `{`, "{\n\"a\":}",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		var body struct {
			api.StartBody
			api.PauseBody
		}
		err := decodeJSONObject(raw, &body)
		if err == nil && body.For < 0 {
			t.Fatalf("%q decoded to the negative duration %v", raw, time.Duration(body.For))
		}
		if err != nil && (model.CodeOf(err) != model.CodeInvalid || err.Error() == "") {
			t.Fatalf("%q: error = %v, want CodeInvalid with a message", raw, err)
		}
	})
}
