package api

import "testing"

func TestExitCodeText(t *testing.T) {
	for _, test := range []struct {
		code, signal int
		want         string
	}{
		{1, 0, "exit code 1"},
		{128, 0, "exit code 128"},
		{255, 0, "exit code 255"},
		{143, 0, "exit code 143 (probably SIGTERM)"},
		{139, 0, "exit code 139 (probably SIGSEGV, a crash)"},
		{137, 9, "exit code 137 (SIGKILL, often out of memory)"},
		{138, 10, "exit code 138 (signal 10)"},
	} {
		if got := ExitCodeText(test.code, test.signal); got != test.want {
			t.Errorf("code %d, signal %d: got %q, want %q", test.code, test.signal, got, test.want)
		}
	}
}
