package saltclient

import (
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// What a minion executes that matches by its own data, and what another one does: for each type that data decides, however it is written.
func TestOwnDataDecides(t *testing.T) {
	command, cwd := "echo '{{ 1 }}' \"%}\" \\n\nü😀 ", "/srv/{{ x }}"
	var texts []string
	var matches [][]string
	for _, c := range []struct {
		kind, text string
		words      []string // nil: ids decide, or Salt must resolve a nodegroup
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
		job := &saltpeter.Job{WrapperPath: "/w", TargetType: c.kind, Targets: []string{c.text}, Command: command, Cwd: cwd}
		start := publication(t, testStarter(), job).Kwargs["cmd"].(string)
		alone := directRun(testLaunch(t), job, time.Time{}).Kwargs
		if c.words == nil {
			if strings.Contains(start, "{%") || alone["cmd"] != command || alone["cwd"] != cwd || alone["template"] != nil {
				t.Errorf("%s: %s, %v", c.kind, start, alone)
			}
			continue
		}
		s := testStarter()
		s.Module = true
		if match := publication(t, s, job).Kwargs["match"]; alone["template"] != "jinja" || !slices.Equal(match.([]string), c.words) {
			t.Errorf("%s: the module is told %q, and without the wrapper %v", c.kind, match, alone)
		}
		texts, matches = append(texts, start, alone["cmd"].(string), alone["cwd"].(string)), append(matches, c.words)
	}
	made := onMinions(t, texts, []map[string]any{{"id": "m1", "pki_dir": "/p", "matches": matches}, {"id": "m2", "pki_dir": "/p", "matches": nil}})
	for i := 0; i < len(made); i += 3 {
		start, alone, in := made[i], made[i+1], made[i+2]
		if !slices.Contains(start[0].Argv, "m1") || !slices.Equal(start[1].Argv, []string{"/bin/sh", "-c", unmatchedScript}) {
			t.Errorf("%s: the wrapper is started by %q, and where it is not matched by %q", texts[i], start[0].Argv, start[1].Argv)
		}
		if alone[0].Text != command || alone[1].Text != unmatchedScript || in[0].Text != cwd {
			t.Errorf("%s: without the wrapper %q is executed in %q, and where it is not matched %q", texts[i+1], alone[0].Text, in[0].Text, alone[1].Text)
		}
	}
}

// What a minion says that is not matched is known from what a command returns.
func TestUnmatchedIsDeclined(t *testing.T) {
	out, err := exec.Command("/bin/sh", "-c", unmatchedScript).Output()
	code := err.(*exec.ExitError).ExitCode()
	if got := (Return{Minion: "m1", Code: code, Stdout: string(out)}).executed(); !got.Declined || !strings.HasSuffix(got.Text, ": salt m1 saltutil.refresh_pillar") || len(got.Output) > 0 {
		t.Errorf("%+v", got)
	}
	if got := (Return{Minion: "m1", Code: code, Stdout: "else\n"}).executed(); got.Declined || got.Code != code {
		t.Errorf("a command that ends with the same code: %+v", got)
	}
}

// A nodegroup stands beside the ids, since Salt resolves it in targets alone. Salt cuts them at blanks, and a list at commas.
func TestAmongANodegroup(t *testing.T) {
	ids := []string{"web-1", "db_2.example", "Büro 1,'x'$(y)", "a\u00a0b", "or", "x,y", "web[1]"}
	got := Expression{Type: "nodegroup", Text: []string{"my group"}}.among(ids)
	want := []string{"(", "N@my group", ")", "and", "(", "L@web-1,db_2.example,web[1]", "or", `E@(?:Büro\u00201,'x'\$\(y\)|a\u00a0b|or|x,y)\Z`, ")"}
	if got.Type != "compound" || !slices.Equal(got.Text, want) {
		t.Errorf("got  %q\nwant %q", got.Text, want)
	}
	if only := (Expression{Type: "compound", Text: []string{"N@a or b*"}}).among([]string{"x y"}); strings.Join(only.Text, " ") != `( N@a or b* ) and ( E@(?:x\u0020y)\Z )` {
		t.Errorf("got %q", only.Text)
	}
	if other := (Expression{Type: "grain", Text: []string{"a:b"}}).among(ids); other.Type != "list" || !slices.Equal(other.Text, ids) {
		t.Errorf("got %q", other)
	}
	python := exec.Command(testenv.RequireProgram(t, "python3"), "-c",
		"import re, sys; print([bool(re.match(sys.argv[1], i)) for i in sys.argv[2:]])",
		strings.TrimPrefix(want[7], "E@"))
	python.Args = append(python.Args, ids[2], ids[3], "or", "x,y", "orb", "x", "Büro 1")
	if out, err := python.Output(); err != nil || !regexp.MustCompile(`^\[True, True, True, True, False, False, False\]`).Match(out) {
		t.Errorf("%v: the pattern matches %s", err, out)
	}
}

// A blank can't be written in a target, neither in a pattern nor in a pillar's key: those who check by themselves later are asked by their ids.
func TestBesideDataWithBlanks(t *testing.T) {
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
		got := Expression{Type: c.kind, Text: []string{c.text}}.beside(ids)
		if text := got.Type + " " + strings.Join(got.Text, " "); text != c.want {
			t.Errorf("%s %s: %s, want %s", c.kind, c.text, text, c.want)
		}
	}
}
