package grep

import (
	"bytes"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
)

func mustCompile(t testing.TB, text string, isRegexp, ignoreCase bool) *Pattern {
	t.Helper()
	p, err := Compile(text, isRegexp, ignoreCase)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// The prefilter must never change the result of package regexp.
func TestMatchAgreesWithRegexp(t *testing.T) {
	rnd := rand.New(rand.NewPCG(rand.Uint64(), 0))
	letters := []string{"a", "A", "b", "B", "ä", "Ä", "ß", "ẞ", "р", "Р", "@", "`", "1", " ", "\x00", "\uFFFD"}
	pick := func(choices []string, maxCount int) (s string) {
		for range 1 + rnd.IntN(maxCount) {
			s += choices[rnd.IntN(len(choices))]
		}
		return s
	}
	operators := append([]string{
		"|", "+", "*", "?", ".", "(ab|ä)", "{2}", "{0,2}", "^", "$", `\d`, "[aA]", "(?-i:a)",
	}, letters...)
	for range 2000 {
		isRegexp, ignoreCase := rnd.IntN(2) == 0, rnd.IntN(2) == 0
		text := pick(letters, 3)
		if isRegexp {
			text = pick(operators, 5)
		}
		want, err := regexp.Compile(map[bool]string{true: "(?i)"}[ignoreCase] + text)
		p, compileErr := Compile(text, isRegexp, ignoreCase)
		if compileErr != nil || err != nil {
			continue
		}
		for range 10 {
			line := []byte(pick(append(letters, "\xff"), 60))
			if got := p.Match(line); got != want.Match(line) || (got && !p.MayMatch([]byte("x\n"+string(line)+"\n"))) {
				t.Fatalf("%q (regexp %t, ignore case %t) on %q: Match = %t, which disagrees with regexp or May",
					text, isRegexp, ignoreCase, line, got)
			}
		}
	}
}

func TestPrefilterRejectsUnrelatedLines(t *testing.T) {
	for _, expr := range []string{`time(d )?out`, `\d+ errors?`, `refused|denied`, `(?i)größe`, `^(fatal)+`} {
		if mustCompile(t, expr, true, true).MayMatch([]byte("all is well\n")) {
			t.Errorf("the prefilter for %s passes an unrelated line", expr)
		}
	}
}

func TestCompileRejectsInvalidPatterns(t *testing.T) {
	for text, want := range map[string]string{
		"":                        "empty",
		"a(":                      `missing closing ): "a("`,
		"*":                       "missing argument",
		"a\nb":                    "line by line",
		"\xff":                    "UTF-8",
		strings.Repeat("a", 1001): "limit is 1000",
	} {
		if _, err := Compile(text, true, true); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Compile(%q) = %v, want an error that explains the problem", text, err)
		}
	}
}

func TestExcerpt(t *testing.T) {
	for line, want := range map[string]string{
		"disk full\r":                        "disk full",
		"10%\r20% disk full\r30%":            "20% disk full",
		"\x1b[31mdisk full\x1b[0m\x07 \xff!": "disk full \uFFFD!",
		strings.Repeat("ä", 99) + " disk full " + strings.Repeat("b", 99): "…ääää disk full " +
			strings.Repeat("b", 21) + "…",
	} {
		if got := mustCompile(t, "DISK full", false, true).Excerpt([]byte(line), 40); got != want {
			t.Errorf("%q: got %q, want %q", line, got, want)
		}
	}
	if !mustCompile(t, "full$", true, false).Match([]byte("disk full\r")) {
		t.Error("$ does not match before CRLF")
	}
}

func TestColorsAreIgnored(t *testing.T) {
	line := []byte("\x1b[1;31merror\x1b[0m: disk full\x1b[K")
	for expr, want := range map[string]bool{"error: disk full": true, "^error": true, "full$": true, "31m": false} {
		p := mustCompile(t, expr, true, false)
		if got := p.MayMatch(append([]byte("\x1b]0;title\n"), line...)) && p.Match(line); got != want {
			t.Errorf("%s matches: %v, want %v", expr, got, want)
		}
	}
}

func BenchmarkPrefilter(b *testing.B) {
	const line = "2026-11-23T07:05:11Z INFO worker[4711]: copied 18231 files of /srv/data/projects to backup, " +
		"3 retries, took 5.21s\n"
	text := bytes.Repeat([]byte(line), 500)
	for _, expr := range []string{"timeout", "error", "refused|denied"} {
		b.Run(expr, func(b *testing.B) {
			p := mustCompile(b, expr, true, true)
			b.SetBytes(int64(len(text)))
			for b.Loop() {
				if p.MayMatch(text) {
					b.Fatal("the prefilter matched unrelated text")
				}
			}
		})
	}
}
