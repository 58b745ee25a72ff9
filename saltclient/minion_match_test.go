package saltclient

import (
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// For every target type that depends on minion data, a matching minion runs the real command and any other minion runs
// declineScript. Special characters in the target must not affect this.
func TestCommandsCheckMinionData(t *testing.T) {
	command, cwd := "echo '{{ 1 }}' \"%}\" \\n\nü😀 ", "/srv/{{ x }}"
	var templates []string
	var matches [][]string
	for _, c := range []struct {
		kind, text string
		terms      []string // nil if the target depends only on IDs or uses a nodegroup
	}{
		{"glob", "web*", nil},
		{"pcre", "web.*", nil},
		{"list", "web-1", nil},
		{"range", "%web", nil},
		{"nodegroup", "web", nil},
		{"compound", "web* and N@db", nil},
		{"grain", `os:Red "Hat" {{ x }} %} \Bü` + "\n😀", []string{`G@os:Red "Hat" {{ x }} %} \Bü` + "\n😀"}},
		{"grain_pcre", `os:(Deb|'x')\w+$`, []string{`P@os:(Deb|'x')\w+$`}},
		{"pillar", "tier:front", []string{"I@tier:front"}},
		{"pillar_pcre", "tier:f.*", []string{"J@tier:f.*"}},
		{"ipcidr", "10.0.0.0/8", []string{"S@10.0.0.0/8"}},
		{"compound", "G@role:db and  not web1", []string{"G@role:db", "and", "not", "web1"}},
	} {
		job := &model.Job{
			WrapperPath: "/w", TargetType: c.kind, Targets: []string{c.text}, Command: command, Cwd: cwd,
		}
		launchCmd := mustPublication(t, newTestStarter(), job).Kwargs["cmd"].(string)
		direct := wrapperlessPublication(newTestLaunch(t), job, time.Time{}).Kwargs
		if c.terms == nil {
			if strings.Contains(launchCmd, "{%") || direct["cmd"] != command || direct["cwd"] != cwd ||
				direct["template"] != nil {
				t.Errorf("%s: launch = %s, direct = %v, want no minion-side check in either", c.kind, launchCmd, direct)
			}
			continue
		}
		s := newTestStarter()
		s.UseSaltModule = true
		if match := mustPublication(t, s, job).Kwargs["match"]; direct["template"] != "jinja" ||
			!slices.Equal(match.([]string), c.terms) {
			t.Errorf("%s: module match = %q, direct = %v, want the case's terms and a jinja template",
				c.kind, match, direct)
		}
		templates = append(templates, launchCmd, direct["cmd"].(string), direct["cwd"].(string))
		matches = append(matches, c.terms)
	}
	rendered := renderOnMinions(t, templates, []map[string]any{
		{"id": "m1", "pki_dir": "/p", "matches": matches}, {"id": "m2", "pki_dir": "/p", "matches": nil},
	})
	for i := 0; i < len(rendered); i += 3 {
		launchCmd := rendered[i]
		direct := rendered[i+1]
		dir := rendered[i+2]
		if !slices.Contains(launchCmd[0].Argv, "m1") ||
			!slices.Equal(launchCmd[1].Argv, []string{"/bin/sh", "-c", declineScript(unmatchedText)}) {
			t.Errorf("%s: argv = %q if matched, %q if not, want the wrapper, else declineScript",
				templates[i], launchCmd[0].Argv, launchCmd[1].Argv)
		}
		if direct[0].Text != command || direct[1].Text != declineScript(unmatchedText) || dir[0].Text != cwd {
			t.Errorf("%s: runs %q in %q, or %q if unmatched, want the job's command, else declineScript",
				templates[i+1], direct[0].Text, dir[0].Text, direct[1].Text)
		}
	}
}

// The result of declineScript must be recognized as a declined job, unlike another command with the same exit code.
func TestUnmatchedReturnIsDeclined(t *testing.T) {
	out, err := exec.Command("/bin/sh", "-c", declineScript(unmatchedText)).Output()
	code := err.(*exec.ExitError).ExitCode()
	if got := (Return{Minion: "m1", Code: code, Stdout: string(out)}).toWrapperlessResult(""); !got.Declined ||
		!got.Unmatched || len(got.Output) > 0 {
		t.Errorf("result = %+v, want declined as unmatched, without output", got)
	}
	if got := (Return{Minion: "m1", Code: code, Stdout: "else\n"}).toWrapperlessResult(""); got.Declined ||
		got.Code != code {
		t.Errorf("result of a command with the same exit code = %+v, want it not declined", got)
	}
}

// Salt resolves nodegroups only in targets, so the launch target combines the nodegroup with the IDs. The IDs need
// escaping, because Salt splits a target at whitespace and a list at commas.
func TestLaunchTargetWithNodegroup(t *testing.T) {
	ids := []string{"web-1", "db_2.example", "Büro 1,'x'$(y)", "a\u00a0b", "or", "x,y", "web[1]"}
	got := TargetExpression{Type: "nodegroup", Text: []string{"my group"}}.saltTargetForMinions(ids)
	want := []string{
		"(", "N@my group", ")", "and", "(", "L@web-1,db_2.example,web[1]", "or",
		`E@(?:Büro\u00201,'x'\$\(y\)|a\u00a0b|or|x,y)\Z`, ")",
	}
	if got.Type != "compound" || !slices.Equal(got.Text, want) {
		t.Errorf("got  %q\nwant %q", got.Text, want)
	}
	only := TargetExpression{Type: "compound", Text: []string{"N@a or b*"}}.saltTargetForMinions([]string{"x y"})
	if strings.Join(only.Text, " ") != `( N@a or b* ) and ( E@(?:x\u0020y)\Z )` {
		t.Errorf("target = %q, want the nodegroup expression and an escaped ID pattern", only.Text)
	}
	grain := TargetExpression{Type: "grain", Text: []string{"a:b"}}
	if other := grain.saltTargetForMinions(ids); other.Type != "list" ||
		!slices.Equal(other.Text, ids) {
		t.Errorf("target for a grain = %q, want a list of the IDs", other)
	}
	python := exec.Command(testenv.RequireProgram(t, "python3"), "-c",
		"import re, sys; print([bool(re.match(sys.argv[1], i)) for i in sys.argv[2:]])",
		strings.TrimPrefix(want[7], "E@"))
	python.Args = append(python.Args, ids[2], ids[3], "or", "x,y", "orb", "x", "Büro 1")
	if out, err := python.Output(); err != nil ||
		!regexp.MustCompile(`^\[True, True, True, True, False, False, False\]`).Match(out) {
		t.Errorf("err = %v, Python matches = %s, want 4 True, then 3 False", err, out)
	}
}

// A compound target can't express whitespace in a pattern or a pillar key. Such minions are targeted by ID instead, and
// check their own data later.
func TestFilteredTargetWithWhitespace(t *testing.T) {
	ids := []string{"a", "b"}
	for _, c := range []struct{ kind, text, want string }{
		{"grain", "os:Debian", "compound ( G@os:Debian ) and ( L@a,b )"},
		{"grain", "app:web server:on", "list a b"},
		{"grain_pcre", `osfullname:Red\ Hat`, "list a b"},
		{"pillar_pcre", "osfullname:Red[ ]Hat", "list a b"},
		{"compound", "I@tier:front or web*", "compound ( I@tier:front or web* ) and ( L@a,b )"},
		{"nodegroup", "my group", "compound ( N@my group ) and ( L@a,b )"},
		{"glob", "*", "list a b"},
	} {
		got := TargetExpression{Type: c.kind, Text: []string{c.text}}.intersectWithMinions(ids)
		if text := got.Type + " " + strings.Join(got.Text, " "); text != c.want {
			t.Errorf("%s %s: %s, want %s", c.kind, c.text, text, c.want)
		}
	}
}
