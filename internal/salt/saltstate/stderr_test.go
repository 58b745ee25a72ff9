package saltstate

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

const (
	diffRecord = "[ERROR   ] File changed:\n--- \n+++ \n@@ -1 +1 @@\n+token=secret\n"
	traceback  = "Traceback (most recent call last):\n  File \"a.py\", line 1, in f\n    f(secret)\n"
)

func TestStderrFilter(t *testing.T) {
	for name, tc := range map[string]struct{ stderr, want string }{
		"plain messages": {"sh: no python\n\nsecond", "sh: no python\nsecond"},
		"diff":           {diffRecord, ""},
		"long record":    {"[ERROR   ] Bad file\n" + strings.Repeat("secret\n", 10_000), "Bad file"},
		"long line":      {"[INFO    ] " + strings.Repeat("secret ", 10_000) + "\n[CRITICAL] No disk", "No disk"},
		"lower levels":   {"[INFO    ] A secret\nsecret\n[WARNING ] A secret\n", ""},
		"template": {
			"[ERROR   ] Unable to manage file: undefined; line 2\n\n---\nsecret\ncould not find expected secret\n---\n",
			"Unable to manage file: undefined; line 2",
		},
		"changes": {
			"[ERROR   ] {'a': 'secret'}\n[ERROR   ] OrderedDict([('a', 'secret')])\n" +
				"[ERROR   ] Made the following changes:\n'a' changed from 'secret' to 'b'\n",
			"",
		},
		"data in a sentence": {"[ERROR   ] Bad return: {'a': 'secret'}\n", "Bad return: …"},
		"command": {
			"[ERROR   ] Command 'A=secret' failed with return code: 3\n[ERROR   ] stdout: secret\nsecret\n" +
				"[ERROR   ] stderr: secret\n[ERROR   ] Unable to run command 'x secret'\n",
			"",
		},
		"traceback":              {traceback + "a.BadError: no\n\n---\nsecret\n", "a.BadError: no"},
		"traceback after a diff": {diffRecord + traceback + "MemoryError\n", "MemoryError"},
		"exit message after a diff": {
			diffRecord + "Unable to sign_in to master: timeout\nsecret\n", "Unable to sign_in to master: timeout",
		},
		"YAML error": {
			"[ERROR   ] Bad YAML\n  in \"<unicode string>\", line 2, column 8:\n    a: [secret\n       ^\n" +
				"did not find expected ',' or ']'\n",
			"Bad YAML, line 2, column 8, did not find expected ',' or ']'",
		},
		"colors":               {"\x1b[1;31m[ERROR   ]\x1b[0m Bad file\nsecret\n", "Bad file"},
		"other format":         {"12:00:00 [salt.state][ERROR] Bad file\nsecret\n", ""},
		"format without level": {"File changed:\n--- \n+secret\n", ""},
	} {
		for _, writeBytes := range []int{1, len(tc.stderr)} {
			var filter StderrErrorExtractor
			for part := range slices.Chunk([]byte(tc.stderr), writeBytes) {
				_, _ = filter.Write(part)
			}
			if got := strings.Join(filter.Messages(), "\n"); got != tc.want {
				t.Errorf("%s, in writes of %d bytes: got %q, want %q", name, writeBytes, got, tc.want)
			}
		}
	}
}

func TestStderrFilterKeepsLastMessages(t *testing.T) {
	var filter StderrErrorExtractor
	for i := range 100 {
		fmt.Fprintln(&filter, "[ERROR   ] Failure", i)
	}
	if got := filter.Messages(); len(got) != maxStderrLines || got[len(got)-1] != "Failure 99" {
		t.Errorf("got %q, want the last %d messages", got, maxStderrLines)
	}
}
