package script

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/syscollective/saltpeter/internal/sys/sets"
)

// pipefailHazard says why a stage of a pipeline can cause a failure without anything being wrong.
type pipefailHazard struct {
	stopsReading bool // it may end before its input does, which kills the program before it
	answers      bool // its exit code is an answer, or it never ends by itself
	hasPipe      bool // it has a pipeline of its own, which would inherit the option
}

func (h *pipefailHazard) add(other pipefailHazard) {
	h.stopsReading = h.stopsReading || other.stopsReading
	h.answers = h.answers || other.answers
	h.hasPipe = h.hasPipe || other.hasPipe
}

var (
	// stopsReadingWith and answersWith map programs to the arguments with which they do that.
	anyArguments     = regexp.MustCompile(``)
	stopsReadingWith = map[string]*regexp.Regexp{
		"read": anyArguments, "break": anyArguments, "file": anyArguments, "less": anyArguments, "more": anyArguments,
		"exit":    regexp.MustCompile(`^0$`),
		"sed":     regexp.MustCompile(`(^|[\d/;{ ])[qQ]\d*([;} ]|$)`),
		"awk":     exitPattern,
		"gawk":    exitPattern,
		"mawk":    exitPattern,
		"perl":    exitPattern,
		"dd":      regexp.MustCompile(`count=`),
		"openssl": regexp.MustCompile(`^x509`),
	}
	answersWith = map[string]*regexp.Regexp{
		"systemctl": queryPattern, "service": queryPattern, "yum": queryPattern, "dnf": queryPattern,
		"npm": queryPattern, "composer": queryPattern,
		"crontab":   regexp.MustCompile(`-l`),
		"terraform": regexp.MustCompile(`-detailed-exitcode`),
	}
	exitPattern       = regexp.MustCompile(`\b(exit|last)\b`)
	queryPattern      = regexp.MustCompile(`(^| )(status|is-\w+|check-update|audit|outdated)( |$)`)
	firstMatchPattern = regexp.MustCompile(`^(-\w*[qml]|--quiet|--max-count)`) // options of grep

	answeringPrograms = sets.Of(strings.Fields(`
		test [ expr yes rg pgrep pkill pidof ping ping6 lsof fuser which type getent id host nc mountpoint
		rpm dpkg dpkg-query debsums smartctl aide clamscan clamdscan rkhunter needs-restarting tcpdump
	`))
)

// hazardOfCall takes the words of a call, without prefixes such as sudo.
func hazardOfCall(args []string) (hazard pipefailHazard) {
	matches := func(pattern *regexp.Regexp) bool {
		return pattern != nil && pattern.MatchString(strings.Join(args[1:], " "))
	}
	hazard.stopsReading = matches(stopsReadingWith[args[0]])
	hazard.answers = answeringPrograms[args[0]] || strings.HasPrefix(args[0], "check_") || matches(answersWith[args[0]])

	// These programs also count if another one runs them, as in "xargs grep" or "ssh HOST 'diff a b'".
	followsGrep := false
	for _, arg := range args {
		for word := range strings.FieldsFuncSeq(arg, func(c rune) bool { return c == ' ' || c == '|' }) {
			if dir, name := path.Split(word); strings.HasSuffix(dir, "bin/") {
				word = name
			}
			isGrep := strings.HasSuffix(word, "grep")
			followsGrep = followsGrep || isGrep
			hazard.add(pipefailHazard{
				stopsReading: word == "head" || word == "cmp" || (followsGrep && firstMatchPattern.MatchString(word)),
				answers:      isGrep || word == "cmp" || word == "diff" || word == "sdiff" || word == "zdiff",
			})
		}
	}
	return hazard
}

// hazardOf looks at all programs in a stage of a pipeline.
func (f *pipeFinder) hazardOf(stage *syntax.Stmt) (hazard pipefailHazard) {
	_, isSimpleCall := stage.Cmd.(*syntax.CallExpr)
	var loopCondition *syntax.Stmt
	syntax.Walk(stage, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.Word:
			return !isSimpleCall // the exit code of a $(…) in a simple stage doesn't count
		case *syntax.BinaryCmd:
			hazard.hasPipe = hazard.hasPipe || isPipe(n)
		case *syntax.WhileClause:
			if len(n.Cond) > 0 {
				loopCondition = n.Cond[0]
			}
		case *syntax.TestClause, *syntax.ArithmCmd:
			hazard.answers = true
		case *syntax.Stmt:
			call, isCall := n.Cmd.(*syntax.CallExpr)
			if !isCall || (n == loopCondition && isCallTo(n, "read")) {
				break
			}
			if args := StripPrefixCommands(callArgs(call)); len(args) > 0 {
				hazard.add(hazardOfCall(args))
				hazard.add(f.functions[args[0]])
				hazard.add(pipefailHazard{answers: harmlessPrograms[args[0]] && discardsErrors(n)})
			}
		}
		return true
	})
	return hazard
}

func discardsErrors(stmt *syntax.Stmt) bool {
	return slices.ContainsFunc(stmt.Redirs, func(r *syntax.Redirect) bool {
		return r.N != nil && r.N.Value == "2" && r.Word.Lit() == "/dev/null"
	})
}
