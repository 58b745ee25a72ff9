package bounded

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"
	"testing/iotest"

	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
)

func TestReadAllAtTheLimit(t *testing.T) {
	for size, wantErr := range map[int]error{0: nil, 9: nil, 10: nil, 11: ErrTooLarge, 100_000: ErrTooLarge} {
		text := strings.Repeat("x", size)
		for _, r := range []io.Reader{
			strings.NewReader(text),
			iotest.OneByteReader(strings.NewReader(text)),
			iotest.DataErrReader(strings.NewReader(text)),
		} {
			if got, err := ReadAll(r, 10); len(got) != min(size, 10) || !errors.Is(err, wantErr) {
				t.Errorf("%d bytes from %T: read %d, error %v; want up to 10, and an error only above that",
					size, r, len(got), err)
			}
		}
	}
}

func TestTransportLimitsDecompressedBody(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		compressor := gzip.NewWriter(w)
		compressor.Write(make([]byte, 100_000))
		compressor.Close()
	}))
	defer server.Close()
	resp, err := (&http.Client{Transport: Transport(server.Client().Transport, 4<<10)}).Get(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	if len(got) != 4<<10 || fmt.Sprint(err) != "the answer is too large (limit 4 KiB)" {
		t.Errorf("read %d bytes, error %v; want 4 KiB and a too-large error", len(got), err)
	}
}

func TestOutputKillsCommandAboveLimit(t *testing.T) {
	if out, err := Output(exec.Command("sh", "-c", "printf 1234; exit 3"), 4); string(out) != "1234" || err == nil {
		t.Errorf("Output at the limit = %q, %v, want \"1234\" and the exit error", out, err)
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "printf 12345; exec sleep 600")
	if out, err := Output(cmd, 4); out != nil || !errors.Is(err, ErrTooLarge) {
		t.Errorf("Output above the limit = %q, %v, want nil and ErrTooLarge", out, err)
	}
}

func TestCombinedOutputKeepsTheEnd(t *testing.T) {
	out, err := CombinedOutput(exec.Command("sh", "-c", "printf %0100000d 0; printf reason >&2"))
	if len(out) != maxTailBytes || !strings.HasSuffix(string(out), "0reason") || err != nil {
		t.Errorf("got %d bytes, error %v; want the last maxTailBytes and no error", len(out), err)
	}
}

func TestErrorIsOneShortLine(t *testing.T) {
	err := ShortenError(fmt.Errorf("%w:\n\x1b[31m%s", io.EOF, strings.Repeat("x", 1<<20)))
	if want := "EOF: " + strings.Repeat("x", maxErrorBytes-5) + "…"; err.Error() != want || !errors.Is(err, io.EOF) {
		t.Errorf("error = %.400q, want it cut to maxErrorBytes and wrapping io.EOF", err)
	}
	if ShortenError(nil) != nil {
		t.Error("ShortenError(nil) is not nil")
	}
}
