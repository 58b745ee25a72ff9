package grep

import (
	"bytes"
	"testing"
)

func TestSlowExpressionPausesWithinOneLine(t *testing.T) {
	line := append(bytes.Repeat([]byte("a"), 1000), "XQ"...)
	for _, goesOn := range []bool{true, false} {
		p, err := Compile(`(.?){1000}[XQ]{2}|a$`, true, true)
		if err != nil {
			t.Fatal(err)
		}
		pauses := 0
		p.ShouldContinue = func() bool {
			pauses++
			return goesOn
		}

		if got := p.Match(line); got != goesOn || pauses == 0 || (pauses > 1) != goesOn {
			t.Errorf("if Pause returns %t, Match = %t after %d pauses", goesOn, got, pauses)
		}
	}
}
