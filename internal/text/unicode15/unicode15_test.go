package unicode15

import "testing"

// The expected results in this file are those of regexp and strconv in Go 1.26.

// Unicode 16 added these characters.
const (
	newEmoji  = "\U0001FAE9"
	newLetter = "\U000105C0"
)

func TestQuoteEscapesNewCharacters(t *testing.T) {
	got := Quote("é😀\"'\n\xff" + newEmoji)

	if want := `"é😀\"'\n\xff\U0001fae9"`; got != want {
		t.Errorf("Quote = %s, want %s", got, want)
	}
}

func TestMatchesTreatsNewCharactersAsUnassigned(t *testing.T) {
	tests := []struct {
		name, pattern, text string
		want                bool
	}{
		{"old letters", `\pL+`, "é漢", true},
		{"new letter", `\pL+`, "é" + newLetter, false},
		{"new symbol in brackets", `[\p{L}\p{So}]+`, "é" + newEmoji, false},
		{"negated class", `\PL`, newLetter, true},
		{"negated brackets", `[^\pL]`, newLetter, true},
		{"unassigned class", `\p{Cn}`, newEmoji, true},
		{"any text", `.*`, newEmoji, true},
		{"literal", `\pL` + newEmoji, "é" + newEmoji, true},
		{"range beside a class", `[\pL\x{1F300}-\x{1FAFF}]+`, "é" + newEmoji, true},
		{"hyphen after a class", `[\pL-z]+.`, "ab-" + newEmoji, true},
		{"class after brackets", `[]a]\pL.`, "]é" + newEmoji, true},
		{"ignored case", `(?i)\p{Lu}.`, "é" + newEmoji, true},
		{"escaped backslash", `\\pL.`, `\pL` + newEmoji, true},
		{"quoted text", `\Q\pL\E.`, `\pL` + newEmoji, true},
		{"invalid pattern", `\p{Nothing}|.`, newEmoji, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if got := Matches(`^(?:`+tt.pattern+`)$`, tt.text); got != tt.want {
				t.Errorf("Matches(%q, %+q) = %v, want %v", tt.pattern, tt.text, got, tt.want)
			}
		})
	}
}
