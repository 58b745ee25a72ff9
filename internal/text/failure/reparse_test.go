package failure

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
)

func TestTallyGroupsMessagesThatNameAFailingMachine(t *testing.T) {
	for _, c := range []struct{ failures, want []string }{
		{[]string{"db1|no db1", "db2|no db1", "web1|no db1"}, []string{"3 machines: no db1"}},
		{[]string{"web|no vault", "vault.zrh|no vault"}, []string{"2 machines: no vault"}},
		{[]string{"db1|db1: no db1", "web1|web1: no db1"}, []string{"2 machines: <machine>: no db1"}},
		{[]string{"db1|no db1:22 [7]", "web1|no db1:22 [8]"}, []string{"2 machines: no db1:22 [[7 | 8]]"}},
		{[]string{"db1|no db1", "web1|no db2"}, []string{"2 machines: no [db1 | db2]"}},
		{[]string{"db1|no db1", "web1|no web1", "x|no db3"}, []string{"2 machines: no <machine>", "x: no db3"}},
		{[]string{"db1|no db1", "web1|no vault"}, []string{"db1: no db1", "web1: no vault"}},
	} {
		var tally CauseCounter
		for _, f := range c.failures {
			machine, message, _ := strings.Cut(f, "|")
			tally.Add(machine, "failed", 1, message)
		}
		var got []string
		for _, cause := range tally.Causes() {
			got = append(got, cause.DescribeMachines()+": "+cause.Text())
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%q: got %q, want %q", c.failures, got, c.want)
		}
	}
}

func TestReparseKeepsDifferingValues(t *testing.T) {
	for _, c := range []struct {
		lines []string
		text  string
		ok    bool
	}{
		{[]string{"no db1 after 3", "no db1 after 4"}, "no db1 after [3 | 4]", true},
		{[]string{"no db1:22", "no db1:80"}, "no db1:[22 | 80]", false}, // the port would join the name's number
	} {
		var g Group
		var m ParsedLine
		for _, line := range c.lines {
			m.Parse(line, "db1")
			g.Add(&m)
		}
		if ok := g.ReparseMachineNameAsText(func(*ParsedLine) bool { return true }); ok != c.ok || g.Text() != c.text {
			t.Errorf("%q: got %v and %q, want %v and %q", c.lines, ok, g.Text(), c.ok, c.text)
		}
	}
}

func TestAlignCausesDoesNotModifyTheCauses(t *testing.T) {
	own := NewCause("db1", "failed", 1, "no db1")
	causes := []*Cause{own, NewCause("web1", "failed", 1, "no db1")}
	UnifyEquivalentCauses(causes)
	if causes[0].Kind != causes[1].Kind || own.Key != "no <machine>" {
		t.Errorf("keys = %q and %q, original %q; want equal keys in a copy", causes[0].Key, causes[1].Key, own.Key)
	}
}

// BenchmarkTally groups 4,000 different failures. A message that names its machine must be parsed again.
func BenchmarkTally(b *testing.B) {
	formats := map[string]string{"baseline": "host: cannot reach %.0s%s", "named": "%s: cannot reach %s"}
	for name, format := range formats {
		var machines, messages []string
		for i := range 4000 {
			machines = append(machines, fmt.Sprintf("web-%d", i))
			word := strings.Map(func(digit rune) rune { return digit - '0' + 'k' }, strconv.Itoa(i))
			messages = append(messages, fmt.Sprintf(format, machines[i], word))
		}
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				var tally CauseCounter
				for i, machine := range machines {
					tally.Add(machine, "failed", 1, messages[i])
				}
				tally.Causes()
			}
		})
	}
}
