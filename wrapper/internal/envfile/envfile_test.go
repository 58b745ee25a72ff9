package envfile

import (
	"regexp"
	"strings"
	"testing"
)

// validFiles maps file contents to the expected value of KEY.
var validFiles = map[string]string{
	"KEY=plain":                                 "plain",
	"KEY=word # comment\n":                      "word",
	"KEY=a#b\n":                                 "a#b",
	"KEY= # comment\n":                          "",
	`KEY="two words" # comment`:                 "two words",
	`KEY="a\$b\"c\\d\e\` + "`\"":                "a$b\"c\\d\\e`",
	`KEY=a\ b\$c\\d\e`:                          `a b$c\de`,
	`KEY='a\$b"c'\''d'`:                         `a\$b"c'd`,
	`KEY=a$`:                                    "a$",
	`KEY=a~b*{c,d}!=`:                           "a~b*{c,d}!=",
	`KEY=\~'~'"~"`:                              "~~~",
	"KEY=\"one\ntwo\"\n":                        "one\ntwo",
	"KEY=one\\\ntwo\n":                          "onetwo",
	"KEY=\"one\\\ntwo\"\n":                      "onetwo",
	"KEY='one\\\ntwo'\n":                        "one\\\ntwo",
	"KEY=right\nOTHER='\nKEY=wrong\n'\n":        "right",
	"KEY=right\ncat <<EOF\nKEY is\nEOF\n":       "right",
	"KEY=first\n\texport\tKEY=last\n#KEY=no":    "last",
	"# C:\\\nKEY=right\n":                       "right",
	"KEY=wrong # C:\\\nKEY=right\n":             "right",
	"KEY=right # C:\\\nulimit -n 9\n":           "right",
	"KEY=a; export KEY":                         "a",
	"A=1 KEY=$A":                                "1",
	"A=1\nexport A=2 KEY=$A":                    "1",
	"A='x y'\nKEY=$A-\"${A}z\"\nA=later":        "x y-x yz",
	"KEY='one\r\ntwo'\r\nA=1\r\n":               "one\ntwo",
	"KEY=a\\\\\\\nb":                            `a\b`,
	`KEY='a\\b'`:                                `a\\b`,
	"KEY=a\rb":                                  "a\rb",
	"# caf\xe9\nKEY=\xff\\\xe9é":                "\xff\xe9é",
	"KEY=a\nA=$(date)\nB=\"$B -x\"\nC=-a -b\n":  "a",
	"KEY=a\nulimit -n 1024\necho \"$KEY\"\n":    "a",
	"KEY=a\nif [ -n \"$KEY\" ]; then A=KEY; fi": "a",
	". /etc/other\nKEY=a":                       "a",
	"KEY=a\nf() { return; }\nreturn":            "a",
}

// rejectedFiles maps file contents to the expected start of the error for KEY.
var rejectedFiles = map[string]string{
	"KEYS=hunter\n#KEY=hunter":             "has no line KEY=",
	"\nKEY=hunter two":                     "line 2: is not a plain",
	"readonly KEY=hunter\nKEY=two":         "line 1: is not a plain",
	"export KEY=hunter two":                "line 1: is not a plain",
	"KEY=hunter;two":                       "line 1: is not a plain",
	"KEY=hunter&two":                       "line 1: is not a plain",
	"KEY=hunter|two":                       "line 1: is not a plain",
	"KEY=hunter>two":                       "line 1: is not a plain",
	"KEY=(hunter)":                         "line 1: is not a plain",
	"KEY=a\nKEY+=hunter":                   "line 2: is not a plain",
	"KEY=a\nif true; then\nKEY=hunter\nfi": "line 3: is not a plain",
	"KEY=a$hunter":                         "line 1: uses a variable",
	`KEY="hunter$$"`:                       "line 1: uses a variable",
	"A=$(hunter)\nKEY=$A":                  "line 2: uses a variable",
	"KEY=$(hunter)":                        "line 1: has a $",
	"KEY=`hunter`":                         "line 1: has a $",
	"A=1\nKEY=${A:+hunter}":                "line 2: has a $",
	"A=1\nKEY=${#A}":                       "line 2: has a $",
	`KEY=$'hunter\n'`:                      "line 1: has a $",
	"KEY=$\\\nhunter":                      "line 1: has a $",
	"KEY=~hunter":                          "line 1: has a $",
	"KEY=a:~/hunter":                       "line 1: has a $",
	"KEY = hunter":                         "line 1: has a command",
	"KEY=hunter\nunset KEY":                "line 2: has a command",
	"KEY=hunter\n[ -f /a ] && . /a":        "line 2: has a command",
	"KEY=hunter\nexport $(cat /a)":         "line 2: has a command",
	"KEY=\nA=${KEY:=hunter}":               "line 2: has a command",
	"f() { KEY=b; }\nKEY=hunter\nf":        "line 3: has a command",
	"[ -f /a ] || return\nKEY=hunter":      "line 1: may end the file",
	"A=1\nKEY=\"hunter\n":                  "line 2: is not valid shell syntax",
	"KEY=a\nA=${hunter":                    "line 2: is not valid shell syntax",
	"\nKEY=hunter\x00":                     "line 2: has a NUL",
}

func lookup(text, name string) (string, error) {
	f, err := Parse(text)
	if err != nil {
		return "", err
	}
	return f.Lookup(name)
}

func TestLookupMatchesShell(t *testing.T) {
	for text, want := range validFiles {
		if got, err := lookup(text, "KEY"); err != nil || got != want {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestLookupRejectsUnsupportedSyntax(t *testing.T) {
	for text, want := range rejectedFiles {
		got, err := lookup(text, "KEY")
		if err == nil || !strings.HasPrefix(err.Error(), want) || strings.Contains(err.Error(), "hunter") {
			t.Errorf("%q: got %q, %v; want the error %q, without the value", text, got, err, want)
		}
	}
}

func TestParseLimitsExpansion(t *testing.T) {
	got, err := lookup("KEY=x\n"+strings.Repeat("KEY=$KEY$KEY\n", 100), "KEY")
	if err == nil || !strings.Contains(err.Error(), "more than 4 MiB") {
		t.Errorf("got %d bytes and %v, want an error that names the limit", len(got), err)
	}
}

// FuzzParse checks that no input causes a panic or is quoted in an error, and that any value survives both kinds of
// quoting.
func FuzzParse(f *testing.F) {
	for _, table := range []map[string]string{validFiles, rejectedFiles} {
		for text := range table {
			f.Add(text)
		}
	}
	problems := []string{
		notPlainText, setByCommandText, errUnsupportedExpansion.Error(), errUnknownVariable.Error(),
		errTooLarge.Error(),
		"has no line KEY=", "has a NUL character",
		"is not valid shell syntax: check the quotes, and that comments begin with #",
		"may end the file before the variable is set, and commands are not run",
	}
	for i := range problems {
		problems[i] = regexp.QuoteMeta(problems[i])
	}
	fixedText := regexp.MustCompile(`^(line \d+: )?(` + strings.Join(problems, "|") + `)$`)
	inDoubleQuotes := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`")
	f.Fuzz(func(t *testing.T, text string) {
		if _, _, err := Value(text, "KEY"); err != nil && !fixedText.MatchString(err.Error()) {
			t.Errorf("%q: unexpected error %q", text, err)
		}
		if strings.Contains(text, "\x00") || strings.Contains(text, "\r\n") {
			return
		}
		single, double := "'"+strings.ReplaceAll(text, "'", `'\''`)+"'", `"`+inDoubleQuotes.Replace(text)+`"`
		for _, quoted := range []string{single, double} {
			if got, err := lookup("KEY="+quoted+" # comment\n", "KEY"); err != nil || got != text {
				t.Errorf("%q: got %q, %v; want %q", quoted, got, err, text)
			}
		}
	})
}
