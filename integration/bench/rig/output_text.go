package rig

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
)

// SearchTerm is a word that appears exactly once in each machine's output of OutputJob.
const SearchTerm = "quarantined"

// logLines returns 8 MiB of realistic log lines, each with its own timestamp and random numbers.
var logLines = sync.OnceValue(func() []byte {
	words := strings.Fields("copied checked skipped table index file block started finished " +
		"rows bytes in to from the time out of with cache total")
	var text []byte
	for i := 0; len(text) < 8<<20; i++ {
		text = fmt.Appendf(text, "2026-12-01T02:%02d:%02d.%03dZ INFO [%08x]",
			i/6000%60, i/100%60, rand.IntN(1000), rand.Uint32())
		for range 4 + rand.IntN(6) {
			text = append(append(text, ' '), words[rand.IntN(len(words))]...)
		}
		text = fmt.Appendf(text, " %d\n", rand.IntN(100_000))
	}
	return text
})

// randomChunk returns size bytes of simulated command output, taken from a random position in logLines. If isFirst is
// set, which marks a machine's first chunk, the output begins with SearchTerm.
func randomChunk(size int, isFirst bool) []byte {
	text := logLines()
	text = text[rand.IntN(len(text)-size):][:size]
	if line := SearchTerm + " after 30 s\n"; isFirst && size > len(line) {
		return append([]byte(line), text[len(line):]...)
	}
	return text
}
