package plain

import "testing"

func TestLine(t *testing.T) {
	for _, test := range []struct {
		text     string
		maxBytes int
		want     string
	}{
		{"", 9, ""},
		{" a\tb\r\n c ", 99, "a b   c"},
		{"\x1b[31mred\x1b[0m", 99, "red"},
		{"\x1b]0;title\abody\x1b\\", 99, "body"},
		{"\x1b[1mbold\x1b(B\x1b[m, \x1b7saved\x1b(", 99, "bold, saved"},
		{"\x1b]0;never closed", 99, ""},
		{"bell\a, \u202eright to left, \xff", 99, "bell, right to left, \uFFFD"},
		{"0123456789äb", 11, "0123456789…"},
		{"0123456789a", 11, "0123456789a"},
	} {
		if got := SingleLine(test.text, test.maxBytes); got != test.want {
			t.Errorf("SingleLine(%q) = %q, want %q", test.text, got, test.want)
		}
	}
}
