package term

import (
	"regexp"
	"testing"
)

func TestSanitizeLine(t *testing.T) {
	tests := map[string]string{
		"plain\ttext":               "plain\ttext",
		"größe ☃ 👩‍💻":               "größe ☃ 👩‍💻",
		"dos\r":                     "dos",
		"copying 10%\rcopying 100%": "copying 100%",
		"abcdef\rXY":                "XYcdef",
		"copying\r\x1b[Kdone":       "done",
		"copying\rdone\x1b[0K":      "done",
		"copying\r\x1b[2Kdone":      "done",
		"copying\x1b[2K\rdone":      "done",
		"copying\x1b[1K\rdone":      "done",
		"copying\r\u009bKdone":      "done",
		"a\x1b[2Kb":                 "ab",
		"a\rb\x1b":                  "b",
		"ab\bc":                     "ac",
		"\x1b[31mred":               "\x1b[31mred\x1b[0m",
		"\x1b[1;31mred\x1b[0m":      "\x1b[1;31mred\x1b[0m",
		"\x1b[38;5;208mx\x1b[m":     "\x1b[38;5;208mx\x1b[m\x1b[0m",
		"a\x1b[2Jb":                 "ab",
		"a\x1b[1;1Hb":               "ab",
		"\x1b]0;title\x07x":         "x",
		"\x1b]0;title\x1b\\x":       "x",
		"\x1b]0;never ends":         "",
		"\x1b]52;c;ZXZpbA==\x07x":   "x",
		"\x1bPq#0\x1b\\x":           "x",
		"\x1bcx":                    "x",
		"\x1b(0x":                   "x",
		"\x1b[?1049hx":              "x",
		"\x1b[6nx":                  "x",
		"\x1b[8mhidden":             "hidden",
		"a\u009b2Jb":                "ab",
		"a\u009d0;t\u009cb":         "ab",
		"a\x07\x00\x7f\x0eb":        "ab",
		"\xff\xfe":                  "\uFFFD",
		"a\u202eb":                  "ab",
		"a\x1b":                     "a",
		"\x1b[31ma\rb":              "b",
		"\x1b[31m\x1b\x01[2J":       "\x1b[31m[2J\x1b[0m",
		"\x1b[31m\x1b\x1b[6n[2J":    "\x1b[31m[2J\x1b[0m",
		"\x1b[31ma\x1b":             "\x1b[31ma\x1b[0m",
	}
	for in, want := range tests {
		if got := SanitizeLine(in); got != want {
			t.Errorf("sanitizeLine(%q) = %q, want %q", in, got, want)
		}
	}
}

func TestPrintableKeepsJoinersAndSpaces(t *testing.T) {
	const text = "می\u200cشود 👩\u200d💻 a\u00a0b\u3000c"

	if got := Printable(text + "\u202e\x1b"); got != text+"\uFFFD\uFFFD" {
		t.Errorf("printable = %q, want only the control characters replaced", got)
	}
}

func TestSanitizeLineTellsConcealFromColorEight(t *testing.T) {
	for params, wantKept := range map[string]bool{
		"38;5;8":       true,
		"1;48;05;08":   true,
		"38;2;8;8;8":   true,
		"38:5:8":       true,
		"38;5":         true,
		"1;08":         false,
		"38;5;8;8":     false,
		"38;2;1;2;3;8": false,
		"38;5;38;5;8":  false,
		"38;8":         false,
		"58;5;8":       false,
		"58;5;38;5;8":  false,
	} {
		if got := SanitizeLine("\x1b[" + params + "mx"); (got != "x") != wantKept {
			t.Errorf("parameters %s: got %q, want the sequence removed only if it conceals text", params, got)
		}
	}
}

func FuzzSanitizeLine(f *testing.F) {
	colorSequence := regexp.MustCompile(`\x1b\[[0-9;:]*m`)
	f.Add("a\x1b[31mb\rc\u009b2J")
	f.Fuzz(func(t *testing.T, in string) {
		out := SanitizeLine(in)
		for _, r := range colorSequence.ReplaceAllString(out, "") {
			if (r < ' ' && r != '\t') || (r >= 0x7f && r < 0xa0) {
				t.Fatalf("sanitizeLine(%q) = %q, want no control characters", in, out)
			}
		}
	})
}
