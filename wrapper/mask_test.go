package wrapper

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
)

// pieces is a process whose output comes in pieces, the last of them after StopReading.
type pieces struct {
	Process
	list [][]byte
	stop int
}

func (p *pieces) next(b []byte, end error) (int, error) {
	if len(p.list) == p.stop {
		p.stop = 0
		return 0, end
	}
	n := copy(b, p.list[0])
	p.list = p.list[1:]
	return n, nil
}

func (p *pieces) Read(b []byte) (int, error)     { return p.next(b, os.ErrDeadlineExceeded) }
func (p *pieces) ReadRest(b []byte) (int, error) { return p.next(b, io.EOF) }

// maskInPieces returns text with the secrets masked, after splitting it into reads at random.
func maskInPieces(r *rand.Rand, secrets map[string]string, text string) string {
	p := &pieces{}
	for rest := []byte(text); len(rest) > 0; {
		n := 1 + r.IntN(1+r.IntN(len(rest)))
		p.list = append(p.list, rest[:n])
		rest = rest[n:]
	}
	p.stop = r.IntN(len(p.list) + 1)
	masked, out, buf := maskSecrets(p, secrets), bytes.Buffer{}, make([]byte, len(text))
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

// Wherever the output is cut, no value is seen, and all else is.
func TestSecretsAreHiddenWhereverOutputIsCut(t *testing.T) {
	secrets := map[string]string{
		"A": "correct horse", "B": "correct horse battery", "C": "-----BEGIN KEY-----\r\nc2VjcmV0\r\nabc\r\n",
		"D": "short", "E": "battery staple",
	}
	r := rand.New(rand.NewPCG(1, 2))
	for _, c := range []struct{ text, want string }{
		{"correct correct horse battery correct horse bat\n", "correct *** *** bat\n"},
		{"c2VjcmV0c2VjcmV0 -----BEGIN KEY----- abc short correct hor", "****** *** abc short correct hor"},
		{"(correct horse battery staple)", "(***)"},
	} {
		for range 500 {
			if got := maskInPieces(r, secrets, c.text); got != c.want {
				t.Fatalf("%q: got %q, want %q", c.text, got, c.want)
			}
		}
	}
	if _, same := maskSecrets(&pieces{}, map[string]string{"D": "short"}).(*pieces); !same {
		t.Error("a secret that is too short is masked")
	}
}

func TestMaskSecretsAgreesWithPlainSearch(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	word := func(length int) string {
		b := make([]byte, length)
		for i := range b {
			b[i] = "aab"[r.IntN(3)]
		}
		return string(b)
	}
	for range 3000 {
		lines := make([]string, 1+r.IntN(6))
		for i := range lines {
			lines[i] = word(minMasked + r.IntN(5))
		}
		text, want, maskedUntil := word(1+r.IntN(60)), []byte{}, 0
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
		if got := maskInPieces(r, map[string]string{"A": strings.Join(lines, "\n")}, text); got != string(want) {
			t.Fatalf("%q in %q: got %q, want %q", lines, text, got, want)
		}
	}
}

func TestMaskSecretsReleasesACompleteMatchAtOnce(t *testing.T) {
	masked := maskSecrets(&pieces{list: [][]byte{[]byte("is hunter22")}}, map[string]string{"A": "hunter22"})
	buf := make([]byte, 100)
	if n, err := masked.Read(buf); err != nil || string(buf[:n]) != "is ***" {
		t.Errorf("got %q, %v", buf[:n], err)
	}
}

// The matcher's work for a byte is one step, plus fallbacks that each shorten the prefix. So the steps for a text
// are at most twice its length, however many patterns there are.
func TestMatcherFallbacksShortenThePrefix(t *testing.T) {
	var lines []string
	for i := range 1000 {
		lines = append(lines, fmt.Sprintf("%06d", i*i))
	}
	m := newMatcher(lines)
	depth := make([]int, len(m.nodes))
	for i, node := range m.nodes {
		for child := node.firstChild; child < node.endChild; child++ {
			depth[child] = depth[i] + 1
		}
		if i > 0 && depth[node.fallback] >= depth[i] {
			t.Fatalf("node %d at depth %d falls back to depth %d", i, depth[i], depth[node.fallback])
		}
	}
}

func BenchmarkMaskSecrets(b *testing.B) {
	var output []byte
	for i := 0; len(output) < chunkSize-10; i++ {
		output = fmt.Appendln(output, i)
	}
	for _, count := range []int{1, 100, 2000} {
		b.Run(fmt.Sprint(count, "-lines"), func(b *testing.B) {
			r, secret := rand.New(rand.NewPCG(5, 6)), []byte{}
			for range count {
				secret = fmt.Appendf(secret, "%x%x%x%x\n", r.Uint64(), r.Uint64(), r.Uint64(), r.Uint64())
			}
			p, buf := &pieces{}, make([]byte, chunkSize)
			masked := maskSecrets(p, map[string]string{"A": string(secret)})
			b.SetBytes(int64(len(output)))
			for b.Loop() {
				p.list = [][]byte{output}
				if _, err := masked.Read(buf); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
