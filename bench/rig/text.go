package rig

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
)

// RareWord stands once in the output of each machine of WritingJob.
const RareWord = "quarantined"

// logLines are lines as programs log them, each with its own time and numbers.
var logLines = sync.OnceValue(func() []byte {
	words := strings.Fields("copied checked skipped table index file block started finished rows bytes in to from the time out of with cache total")
	var text []byte
	for i := 0; len(text) < 8<<20; i++ {
		text = fmt.Appendf(text, "2026-12-01T02:%02d:%02d.%03dZ INFO [%08x]", i/6000%60, i/100%60, rand.IntN(1000), rand.Uint32())
		for range 4 + rand.IntN(6) {
			text = append(append(text, ' '), words[rand.IntN(len(words))]...)
		}
		text = fmt.Appendf(text, " %d\n", rand.IntN(100_000))
	}
	return text
})

// piece gives a piece of output, from anywhere in logLines. The first of a machine begins with RareWord.
func piece(size int, first bool) []byte {
	text := logLines()
	text = text[rand.IntN(len(text)-size):][:size]
	if line := RareWord + " after 30 s\n"; first && size > len(line) {
		return append([]byte(line), text[len(line):]...)
	}
	return text
}
