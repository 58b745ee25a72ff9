package ui

import (
	"bytes"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/internal/model"
)

func renderANSI(text string) string {
	var b bytes.Buffer
	new(ansiRenderer).render(&b, []byte(text), true)
	return b.String()
}

// The partial lines on both sides of a gap must not be joined, wherever the chunk boundary falls.
func TestRenderOutputMarksGaps(t *testing.T) {
	const text = "row 1 dele9 deleted\n"
	gaps := []model.OutputGap{{Offset: 10, Bytes: 148}}
	const want = "row 1 dele\n<span class=\"dim\">[148 bytes left out]</span>\n9 deleted\n"
	for cut := range len(text) {
		var b bytes.Buffer
		var renderer ansiRenderer
		n := renderer.renderWithGaps(&b, []byte(text[:cut]), 0, gaps, false)
		n += renderer.renderWithGaps(&b, []byte(text[n:]), int64(n), gaps, true)
		if b.String() != want || n != len(text) {
			t.Errorf("split at %d: output = %q, want the gaps marked and all input consumed", cut, b.String())
		}
	}
}

func TestANSIRendererConvertsToHTML(t *testing.T) {
	for text, want := range map[string]string{
		"plain <b> & \"text\"\n":       "plain &lt;b&gt; &amp; &#34;text&#34;\n",
		"\x1b[32mok\x1b[0m then":       `<span class="c2">ok</span> then`,
		"\x1b[1;31mbad\x1b[22m still":  `<span class="c1 bo">bad</span><span class="c1"> still</span>`,
		"\x1b[38;5;196mred\x1b[m":      `<span class="c9">red</span>`,
		"\x1b[48;2;0;0;255mblue\x1b[m": `<span class="g12">blue</span>`,
		"\x1b[2Kgone\x1b[1A":           "gone",
		"\x1b]0;a title\x07text":       "text",
		"\x1b]8;;http://x\x1b\\link":   "link",
		"10 %\r20 %\r\ndone":           "10 %\n20 %\ndone",
		"bell\x07 nul\x00":             "bell\u2407 nul\u2400",
		"wrong \xff utf-8":             "wrong \uFFFD utf-8",
		"\u202Eturned":                 "\uFFFDturned",
		"Grüße, 世界":                    "Grüße, 世界",
		"cut off \x1b[3":               "cut off [3",
	} {
		if got := renderANSI(text); got != want {
			t.Errorf("renderANSI(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestANSIRendererReadsEmptyCodesAndSubparameters(t *testing.T) {
	for codes, wantClasses := range map[string]string{
		"1;;31":             "c1",
		"1m\x1b[;31":        "c1",
		"1;m\x1b[31":        "c1",
		"38;2;;;255":        "c12",
		"4:3":               "li",
		"31;4;4:0":          "c1",
		"38:5:196;1":        "c9 bo",
		"38:2:0:0:255":      "c12",
		"38:2::0:0:255":     "c12",
		"48:2:0:0:0:255;1":  "g12 bo",
		"38:5;1":            "bo",
		"31;58:5:1":         "c1",
		"31;58;2;0;0;255;4": "c1 li",
		"31m\x1b[>4;2":      "c1",
	} {
		want := `<span class="` + wantClasses + `">x</span>`
		if got := renderANSI("\x1b[" + codes + "mx"); got != want {
			t.Errorf("codes %q render as %q, want %q", codes, got, want)
		}
	}
}

var spanTagPattern = regexp.MustCompile(`</?span[^>]*>`)

// Rendering in chunks of any size must produce the same text as rendering everything at once.
func FuzzANSIRenderer(f *testing.F) {
	f.Add([]byte("a\x1b[31mb\x1b[0mc\r\nd\re \u00e4\xff<script>\x1b]0;t\x07"), 3)
	f.Add([]byte("\x1b[38;5;1m\x1bP..\x1b\\ \x1b"), 1)
	f.Fuzz(func(t *testing.T, text []byte, size int) {
		size = max(size%64, 1)
		whole := renderANSI(string(text))
		stripped := spanTagPattern.ReplaceAllString(whole, "")
		if strings.ContainsAny(stripped, "<>\x1b\x07\x00") ||
			!utf8.ValidString(whole) || strings.Count(whole, "<span") != strings.Count(whole, "</span") {
			t.Fatalf("%q renders as %q, want escaped, valid UTF-8 with balanced spans", text, whole)
		}
		var b bytes.Buffer
		renderer := ansiRenderer{}
		rest := text
		buffered := 0
		for len(rest) > buffered {
			buffered = min(buffered+size, len(rest))
			consumed := renderer.render(&b, rest[:buffered], buffered == len(rest))
			renderer = ansiRenderer{style: parseTextStyle(renderer.style.String())} // as when a browser reconnects
			rest, buffered = rest[consumed:], buffered-consumed
		}
		got := spanTagPattern.ReplaceAllString(b.String(), "")
		want := spanTagPattern.ReplaceAllString(whole, "")
		if got != want && len(text) < maxEscapeLen {
			t.Fatalf("in chunks of %d, %q renders as %q, want %q", size, text, got, want)
		}
	})
}
