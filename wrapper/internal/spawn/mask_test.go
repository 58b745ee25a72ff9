package spawn

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/text/plain"
)

// chunkedProcess is a Process whose output arrives in the given chunks. The last chunksAfterStop of them are available
// only through ReadRest, as after StopReading.
type chunkedProcess struct {
	Process
	chunks          [][]byte
	chunksAfterStop int
}

func (p *chunkedProcess) next(b []byte, endErr error) (int, error) {
	if len(p.chunks) == p.chunksAfterStop {
		p.chunksAfterStop = 0
		return 0, endErr
	}
	n := copy(b, p.chunks[0])
	p.chunks = p.chunks[1:]
	return n, nil
}

func (p *chunkedProcess) Read(b []byte) (int, error)     { return p.next(b, os.ErrDeadlineExceeded) }
func (p *chunkedProcess) ReadRest(b []byte) (int, error) { return p.next(b, io.EOF) }

// maskInRandomChunks returns text with the secrets masked, after splitting it into reads at random.
func maskInRandomChunks(rnd *rand.Rand, secrets map[string]string, text string) string {
	p := &chunkedProcess{}
	for rest := []byte(text); len(rest) > 0; {
		n := 1 + rnd.IntN(1+rnd.IntN(len(rest)))
		p.chunks = append(p.chunks, rest[:n])
		rest = rest[n:]
	}
	p.chunksAfterStop = rnd.IntN(len(p.chunks) + 1)
	masked := maskSecrets(p, secrets)
	out := bytes.Buffer{}
	buf := make([]byte, len(text))
	read := masked.Read
	for {
		n, err := read(buf)
		out.Write(buf[:n])
		if errors.Is(err, io.EOF) {
			return out.String()
		}
		if err != nil {
			read = masked.ReadRest
		}
	}
}

// However the output is split, secrets must be masked and all other text must be kept.
func TestMaskSecretsAcrossChunks(t *testing.T) {
	secrets := map[string]string{
		"A": "correct horse", "B": "correct horse battery", "C": "-----BEGIN KEY-----\r\nc2VjcmV0\r\nabc\r\n",
		"D": "short", "E": "battery staple", "F": "it's mine",
	}
	rnd := rand.New(rand.NewPCG(1, 2))
	for _, tt := range []struct{ text, want string }{
		{"correct correct horse battery correct horse bat\n", "correct *** *** bat\n"},
		{"c2VjcmV0c2VjcmV0 -----BEGIN KEY----- abc short correct hor", "****** *** abc short correct hor"},
		{"(correct horse battery staple)", "(***)"},
		{`+ login 'it'\''s mine'`, "+ login '***'"},
		{"a \x1b[1mcorrect\x1b[m\x1b[K horse\x1b(B!", "a \x1b[1m***\x1b(B!"},
		{"c\x002\x00V\x00j\x00c\x00m\x00V\x000\x00", "***\x00"},
		{"\x1b]0;title\nc2V\x1b[0mjcmV0 c2V\x1b[0mjcm", "\x1b]0;title\n*** c2V\x1b[0mjcm"},
		{"\x1b]8;;https://c2VjcmV0\a", "\x1b]8;;https://***\a"},
	} {
		for range 500 {
			if got := maskInRandomChunks(rnd, secrets, tt.text); got != tt.want {
				t.Fatalf("%q: got %q, want %q", tt.text, got, tt.want)
			}
		}
	}
	if _, same := maskSecrets(&chunkedProcess{}, map[string]string{"D": "short"}).(*chunkedProcess); !same {
		t.Error("masking was enabled for a secret that is too short")
	}
}

func TestMaskSecretsMatchesNaiveSearch(t *testing.T) {
	rnd := rand.New(rand.NewPCG(3, 4))
	randomWord := func(length int) string {
		b := make([]byte, length)
		for i := range b {
			b[i] = "aab"[rnd.IntN(3)]
		}
		return string(b)
	}
	for range 3000 {
		lines := make([]string, 1+rnd.IntN(6))
		for i := range lines {
			lines[i] = randomWord(minMaskedLength + rnd.IntN(5))
		}
		text := randomWord(1 + rnd.IntN(60))
		want := []byte{}
		maskedUntil := 0
		for i := range len(text) {
			end := i
			for _, line := range lines {
				if strings.HasPrefix(text[i:], line) {
					end = max(end, i+len(line))
				}
			}
			if i >= maskedUntil && end > i {
				want = append(want, "***"...)
			} else if i >= maskedUntil {
				want = append(want, text[i])
			}
			maskedUntil = max(maskedUntil, end)
		}
		got := maskInRandomChunks(rnd, map[string]string{"A": strings.Join(lines, "\n")}, text)
		if got != string(want) {
			t.Fatalf("%q in %q: got %q, want %q", lines, text, got, want)
		}
		colored := insertColors(rnd, text)
		got = maskInRandomChunks(rnd, map[string]string{"A": strings.Join(lines, "\n")}, colored)
		if plain.StripEscapes(got) != string(want) {
			t.Fatalf("%q in %q: got %q, want %q with colors", lines, colored, got, want)
		}
	}
}

func insertColors(rnd *rand.Rand, text string) string {
	var colored []byte
	for _, c := range []byte(text) {
		for rnd.IntN(5) == 0 {
			colored = append(colored, "\x1b[31m"...)
		}
		colored = append(colored, c)
	}
	return string(colored)
}

func TestMaskSecretsHoldsBackLimitedOutput(t *testing.T) {
	m := secretMasker{matcher: newPatternMatcher([]string{"hunter22"})}
	m.maskChunk(append([]byte("hunt"), make([]byte, 2*maxFragmentedSecretBytes)...))
	if len(m.pending) > maxFragmentedSecretBytes {
		t.Errorf("%d bytes are held back", len(m.pending))
	}
}

func TestMaskSecretsReleasesCompleteMatch(t *testing.T) {
	masked := maskSecrets(&chunkedProcess{chunks: [][]byte{[]byte("is hunter22")}}, map[string]string{"A": "hunter22"})
	buf := make([]byte, 100)
	if n, err := masked.Read(buf); err != nil || string(buf[:n]) != "is ***" {
		t.Errorf("Read = %q, %v, want \"is ***\"", buf[:n], err)
	}
}

// The matcher's work for a byte is one step, plus fallbacks that each shorten the prefix. So the steps for a text
// are at most twice its length, however many patterns there are.
func TestMatcherFallbacksShortenPrefix(t *testing.T) {
	var lines []string
	for i := range 1000 {
		lines = append(lines, fmt.Sprintf("%06d", i*i))
	}
	m := newPatternMatcher(lines)
	depth := make([]int, len(m.nodes))
	for i, node := range m.nodes {
		for child := node.firstChild; child < node.endChild; child++ {
			depth[child] = depth[i] + 1
		}
		if i > 0 && depth[node.fallback] >= depth[i] {
			t.Fatalf("node %d at depth %d falls back to depth %d, want a smaller depth",
				i, depth[i], depth[node.fallback])
		}
	}
}

func BenchmarkMaskSecrets(b *testing.B) {
	const chunkSize = 64 << 10 // as the wrapper reads
	var output []byte
	for i := 0; len(output) < chunkSize-10; i++ {
		output = fmt.Appendln(output, i)
	}
	for _, count := range []int{1, 100, 2000} {
		b.Run(fmt.Sprint(count, "-lines"), func(b *testing.B) {
			rnd, secret := rand.New(rand.NewPCG(5, 6)), []byte{}
			for range count {
				secret = fmt.Appendf(secret, "%x%x%x%x\n", rnd.Uint64(), rnd.Uint64(), rnd.Uint64(), rnd.Uint64())
			}
			p, buf := &chunkedProcess{}, make([]byte, chunkSize)
			masked := maskSecrets(p, map[string]string{"A": string(secret)})
			b.SetBytes(int64(len(output)))
			for b.Loop() {
				p.chunks = [][]byte{output}
				if _, err := masked.Read(buf); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
