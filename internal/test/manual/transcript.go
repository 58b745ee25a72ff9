package manual

import (
	"os"
	"strings"
	"testing"
)

// Transcript is an example from the manual: a shell command, and the output lines shown below it.
type Transcript struct {
	Command string
	Output  []string
}

// ReadTranscripts returns the examples in the manual page at path, in order. Each example starts at a line with the
// prompt "$ ".
func ReadTranscripts(t testing.TB, path string) (transcripts []Transcript) {
	t.Helper()
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	inTranscript := false
	for line := range strings.SplitSeq(string(page), "\n") {
		command, isCommand := strings.CutPrefix(line, "$ ")
		switch {
		case isCommand:
			transcripts = append(transcripts, Transcript{Command: command})
			inTranscript = true
		case line == "```":
			inTranscript = false
		case inTranscript:
			last := &transcripts[len(transcripts)-1]
			last.Output = append(last.Output, line)
		}
	}
	return transcripts
}
