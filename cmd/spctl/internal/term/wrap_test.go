package term

import "testing"

func TestMessagesWrapBetweenWords(t *testing.T) {
	tests := []struct{ name, message, want string }{
		{"prose", "  the disk of this node is full\n", "  the disk of this\n    node is full\n"},
		{"prompt", "Kill this run on 2 machines? ", "Kill this run on 2\n  machines? "},
		{"wide characters", "夜間バック アップ東京", "夜間バック\n  アップ東京"},
		{"command", "see: spctl why 'a, b; c' -m x,y; or not", "see:\n  spctl why 'a, b; c' -m x,y;\n  or not"},
		{"dot as argument", "run: spctl config push . --yes", "run:\n  spctl config push . --yes"},
		{"command in a sentence", "run spctl cluster remove n1 now", "run\n  spctl cluster remove n1\n  now"},
		{"quoted file", "    3 | command: echo one two three", "    3 | command: echo one two three"},
		{"carets", "  |                   ^^ no", "  |                   ^^\n    no"},
		{"color", "\x1b[31mthe disk of this node\x1b[0m", "\x1b[31mthe disk of this\n\x1b[31m  node\x1b[0m"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			if got := WrapMessage(test.message, 20); got != test.want {
				t.Errorf("got %q, want %q", got, test.want)
			}
			if got := WrapMessage(test.message, 0); got != test.message {
				t.Errorf("a pipe gets %q", got)
			}
		})
	}
}
