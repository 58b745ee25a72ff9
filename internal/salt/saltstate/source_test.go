package saltstate

import (
	"strings"
	"testing"
)

func TestCondenseShortensQuotedSource(t *testing.T) {
	// In each message, the text between « and » must be replaced with an ellipsis.
	for _, marked := range []string{
		"for requisite [require: (pkg: a b)] in state [dump« -pX [a]»] in SLS [db]",
		"for requisite [watch: (cmd: PW«=X dump»)] in state [/etc/a.conf] in SLS [db]",
		"for requisite [watch: (cmd: a)] in state [cat« <<END\nX\n---\nEND] in SLS [db]»",
		"The following requisites were not found: require: pkg: a b unless: check« -pX\n»",
		"The following requisites were not found: require: cmd: migrate",
		"Requisite declaration «{'name': 'X'}» in SLS db is not formed",
		`Illegal requisite "«['X']»", please check your syntax.`,
		"found in include of '«[{'name': 'X'}]»' within SLS 'base:db'",
		`The function "name« dump "X"»" in state "a" in SLS "db" has whitespace`,
		`The function "state.apply" is running as PID 7`,
		"Too many functions declared in state 'a'. Please choose one of the following: name«:X, run»",
		"Too many functions declared in state 'a'. Please choose one of the following: run, wait",
		`found unacceptable key «[(ScalarNode(value='X'))]» in "<unicode string>", line 4`,
		`could not determine a constructor for the tag '«!X»' in "<unicode string>", line 4`,
		"Unable to load json from «{X»; line 1",
	} {
		message := strings.NewReplacer("«", "", "»", "").Replace(marked)
		want := marked
		if before, rest, ok := strings.Cut(marked, "«"); ok {
			_, after, _ := strings.Cut(rest, "»")
			want = before + "…" + after
		}
		if got := condenseMessage(message); got != want {
			t.Errorf("condense(%q) = %q, want %q", message, got, want)
		}
	}
}

func TestCondenseDropsNamesOfRecursiveRequisites(t *testing.T) {
	got := condenseMessage(`({'ID': 'a', 'NAME': 'x \'X\' "}'}, 'require', {'ID': 'b', 'NAME': "y 'X'"})`)
	if want := `({'ID': 'a'}, 'require', {'ID': 'b'})`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestMisspelledModuleHidesCommands(t *testing.T) {
	const comment = "State 'cdm.run' was not found in SLS 'db'"
	stdout := answerOf(state("cdm.run", "a", 0, unchanged),
		`"cdm_|-a_|-dump -pX_|-run": {"result": false, "comment": "`+comment+`"}`)
	lines, _ := ReadCallResult(strings.NewReader(stdout), strings.Clone).Summarize(SaltCallExit{}, false)
	if got, want := strings.Join(lines, "\n"), "failed cdm.run a (dump…): "+comment; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
