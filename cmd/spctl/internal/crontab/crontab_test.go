package crontab

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

var update = flag.Bool("update", false, "write testdata/*.golden anew")

// TestConvert converts the realistic crontabs in testdata and compares each result with its golden file.
func TestConvert(t *testing.T) {
	files, err := filepath.Glob("testdata/*.crontab")
	if err != nil || len(files) < 12 {
		t.Fatalf("found %d crontabs, err = %v; want at least 12", len(files), err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			jobs, notes := Convert([]Source{{Name: filepath.Base(file), Machine: "web-1", Text: text}}, Options{})
			golden := strings.TrimSuffix(file, ".crontab") + ".golden"
			got := formatResult(t, jobs, notes)
			if *update {
				if err := os.WriteFile(golden, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(golden)
			if err != nil {
				t.Fatal(err)
			}
			if got != string(want) {
				t.Errorf("got:\n%s\nwant:\n%s", got, want)
			}
		})
	}
}

func TestUnclearUserColumnIsReported(t *testing.T) {
	for text, want := range map[string]bool{
		"@daily shop shopctl expire\n":                   true,
		"@daily shop shopctl expire\n@daily /bin/true\n": false,
		"@daily shopctl --expire\n":                      false,
		"@daily root shopctl expire\n":                   false,
	} {
		jobs, notes := Convert([]Source{{Name: "c", Machine: "m", Text: []byte(text)}}, Options{})
		if got := strings.Contains(formatResult(t, jobs, notes), "a user or a program"); got != want {
			t.Errorf("%q: reported = %t, want %t", text, got, want)
		}
	}
}

func TestGuessUserColumnForNameOfUserAndProgram(t *testing.T) {
	for rest, want := range map[string]userColumnGuess{
		"mysql /usr/local/bin/dump": columnPresent,
		"mail [ -x /bin/x ] && x":   columnPresent,
		"git cd /srv && git gc":     columnUnknown,
		"git svn fetch":             columnUnknown,
		"mysql -e 'flush logs'":     columnAbsent,
		"puppet agent --onetime":    columnAbsent,
		"sync /mnt/backup":          columnAbsent,
		"sync":                      columnAbsent,
		"php /srv/cron.php":         columnAbsent,
	} {
		if got := guessUserColumn(rest); got != want {
			t.Errorf("guessUserColumn(%q) = %d, want %d", rest, got, want)
		}
	}
}

func TestSystemLineWithoutUserIsLeftOut(t *testing.T) {
	for rest, wantUser := range map[string]string{
		"cd /srv && php cron.php":  "",
		"php /srv/cron.php":        "",
		"/usr/bin/backup":          "",
		"/usr/bin/backup all":      "",
		"./run.sh nightly":         "",
		"LANG=C backup":            "",
		"[ -x /bin/x ] && x":       "",
		"shopctl --expire":         "",
		"git /usr/bin/gc":          "git",
		"node /usr/bin/node a.js":  "node",
		"Jane.Doe /usr/bin/backup": "Jane.Doe",
	} {
		source := Source{Name: "c", Machine: "m", Text: []byte("@daily " + rest + "\n")}
		jobs, notes := Convert([]Source{source}, Options{HasUserColumn: true})
		got := formatResult(t, jobs, notes)
		if wantUser == "" && (len(jobs) > 0 || !strings.Contains(got, "the user is missing")) {
			t.Errorf("%q: want no job, and a note that the user is missing; got:\n%s", rest, got)
		}
		if wantUser != "" && (len(jobs) != 1 || jobs[0].User != wantUser) {
			t.Errorf("%q: want a job of %s; got:\n%s", rest, wantUser, got)
		}
	}
}

func TestCommentBecomesDescription(t *testing.T) {
	for comment, want := range map[string]string{
		"# Dumps\n# https://wiki.example/?page=1": "Dumps\nhttps://wiki.example/?page=1",
		"# Section\n":                       "",
		"# Dumps\n#PGPASSWORD=secret":       "",
		"# was: dump --password=secret":     "",
		"# A header\n# of\n# four\n# lines": "",
	} {
		jobs, _ := Convert([]Source{{Name: "c", Machine: "m", Text: []byte(comment + "\n@daily dump\n")}}, Options{})
		if got := jobs[0].Description; got != want {
			t.Errorf("%q: description = %q, want %q", comment, got, want)
		}
	}
}

func formatResult(t *testing.T, jobs []Job, notes []Note) string {
	t.Helper()
	text, err := EncodeYAML(jobs)
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	b.Write(text)
	for _, n := range notes {
		fmt.Fprintf(&b, "--- left out: %t, %s\n", n.Skipped, n)
	}
	return b.String()
}

func convertLines(t *testing.T, opts Options, path string, lines ...string) ([]Job, []Note) {
	t.Helper()
	return Convert([]Source{
		{Name: "tab", Path: path, Machine: "web-1", Text: []byte(strings.Join(lines, "\n") + "\n")},
	}, opts)
}

// The user of a line comes from the file's path, from the options, or from a guess based on the line's text.
func TestConvertDetectsUser(t *testing.T) {
	for _, tc := range []struct {
		path, line, user, command string
		opts                      Options
	}{
		{"/etc/crontab", "1 2 * * * shop x", "shop", "x", Options{}},
		{"/etc/cron.d/x", "1 2 * * * root true", "root", "true", Options{}},
		{"/var/spool/cron/crontabs/mira", "1 2 * * * tar x", "mira", "tar x", Options{}},
		{"/var/spool/cron/mira", "1 2 * * * root x", "mira", "root x", Options{}},
		{"/tmp/mine", "1 2 * * * root /x", "root", "/x", Options{}},
		{"/tmp/mine", "1 2 * * * planner ( cd /; x )", "planner", "( cd /; x )", Options{}},
		{"/tmp/mine", "1 2 * * * backup-all --fast", "", "backup-all --fast", Options{}},
		{"/tmp/mine", "1 2 * * * backup-all --fast", "kim", "backup-all --fast", Options{User: "kim"}},
		{"/tmp/mine", "1 2 * * * backup-all x", "backup-all", "x", Options{HasUserColumn: true}},
		{"/tmp/mine", "1 2 * * * root /x", "", "root /x", Options{LacksUserColumn: true}},
	} {
		jobs, notes := convertLines(t, tc.opts, tc.path, tc.line)
		if len(jobs) != 1 || jobs[0].User != tc.user || jobs[0].Command != tc.command {
			t.Errorf("%s in %s: jobs = %+v, notes = %v; want one job with the right user and command",
				tc.line, tc.path, jobs, notes)
		}
	}
}

// An invalid line is reported with the reason and does not become a job.
func TestConvertSkipsInvalidLines(t *testing.T) {
	for _, tc := range []struct{ line, want string }{
		{"5/15 * * * * /x", `bad minute "5/15"`},
		{"* * * * fri-mon /x", "goes backwards"},
		{"0 5,22-2 * * * /x", "check whether this line ran"},
		{"60 * * * * /x", "not between 0 and 59"},
		{"*/0 * * * * /x", "greater than 0"},
		{"* * L * * /x", "bad day of month"},
		{"* * * january * /x", "bad month"},
		{"30~5 * * * * /x", "random value"},
		{"5, * * * * /x", "bad minute"},
		{"@reboot /x", "systemd unit"},
		{"@sometimes /x", "cron does not support @sometimes"},
		{"* * * * *", "fields"},
		{"hello world", `bad minute "hello"`},
	} {
		jobs, notes := convertLines(t, Options{LacksUserColumn: true}, "", tc.line)
		if len(jobs) != 0 || len(notes) != 1 || !notes[0].Skipped || notes[0].Line != 1 ||
			!strings.Contains(notes[0].Text, tc.want) {
			t.Errorf("%s: jobs = %v, notes = %v; want no jobs and one note on why line 1 is skipped",
				tc.line, jobs, notes)
		}
	}
}

func TestConvertPercentSign(t *testing.T) {
	for _, tc := range []struct{ line, want string }{
		{`date +\%F`, "date +%F"},
		{`test \! -e x`, `test \! -e x`},
		{`cat%a%b`, "cat <<'INPUT'\na\nb\nINPUT\n"},
		{`true; cat%INPUT`, "{ true; cat\n} <<'INPUT_'\nINPUT\nINPUT_\n"},
		{`cat # note%a`, "{ cat # note\n} <<'INPUT'\na\nINPUT\n"},
		{`cat;%a`, "{ cat;\n} <<'INPUT'\na\nINPUT\n"},
		{`cat &%a`, "{ cat &\n} <<'INPUT'\na\nINPUT\n"},
		{`cat%`, "cat <<'INPUT'\n\nINPUT\n"},
	} {
		jobs, notes := convertLines(t, Options{LacksUserColumn: true}, "", "* * * * * "+tc.line)
		if len(jobs) != 1 || jobs[0].Command != tc.want {
			t.Errorf("%s: jobs = %+v, notes = %v; want one job with the converted command", tc.line, jobs, notes)
		}
	}
}

func TestConvertDoubleBackslash(t *testing.T) {
	for _, tc := range []struct {
		opts       Options
		line, want string
		noteCount  int
	}{
		{Options{Cron: Debian}, `echo 'a\\b' 'c\d'`, `echo 'a\b' 'c\d'`, 0},
		{Options{Cron: Cronie}, `echo 'a\\b' 'c\d'`, `echo 'a\\b' 'c\d'`, 0},
		{Options{FallbackCron: Debian}, `echo 'a\\b'`, `echo 'a\b'`, 1},
		{Options{FallbackCron: Cronie}, `echo 'a\\b'`, `echo 'a\\b'`, 1},
		{Options{Cron: Cronie}, `cat a\\%b`, "cat a\\\\ <<'INPUT'\nb\nINPUT\n", 0},
		{Options{Cron: Cronie}, `echo \\\%`, `echo \\%`, 0},
		{Options{Cron: Debian}, `cat%a\\b\%c\\%d\e`, "cat <<'INPUT'\n" + `a\\b%c\%d\e` + "\nINPUT\n", 0},
		// A single backslash at the end would join the command with the here-document.
		{Options{Cron: Debian}, `cat a\\%b`, "cat a\\\\ <<'INPUT'\nb\nINPUT\n", 0},
	} {
		tc.opts.LacksUserColumn = true
		jobs, notes := convertLines(t, tc.opts, "", "* * * * * "+tc.line)
		if len(jobs) != 1 || jobs[0].Command != tc.want || len(notes) != tc.noteCount {
			t.Errorf("%s with %+v: jobs = %+v, notes = %v; want the command %q and %d notes",
				tc.line, tc.opts, jobs, notes, tc.want, tc.noteCount)
		}
	}
}

func TestConvertHugeStepSelectsFirstValue(t *testing.T) {
	s, _, err := cutStandardSchedule(fmt.Sprintf("5-10/%d 0 */%[1]d * * /x", math.MaxInt))
	if want := "5 0 1 * *"; err != nil || s.expr != want {
		t.Errorf("schedule = %q, err = %v; want %q", s.expr, err, want)
	}
}

func TestConvertMergesIdenticalLines(t *testing.T) {
	var sources []Source
	for _, machine := range []string{"web-2", "web-1", "db-1"} {
		text := "0 3 * * * root /usr/bin/tidy\n"
		if machine == "db-1" {
			text += "0 4 * * * root /usr/bin/dump\n0 3 * * * root /usr/bin/tidy\n"
		}
		sources = append(sources, Source{
			Name: machine + ":/etc/crontab", Path: "/etc/crontab", Machine: machine, Text: []byte(text),
		})
	}
	jobs, notes := Convert(sources, Options{ReservedNames: []string{"tidy"}})
	if len(jobs) != 2 || !slices.Equal(jobs[0].Machines, []string{"db-1", "web-1", "web-2"}) ||
		jobs[0].Name == "tidy" || jobs[1].Name != "dump" {
		t.Errorf("jobs = %+v, want a renamed job merged from three machines, and dump", jobs)
	}
	if len(notes) != 1 || notes[0].Line != 3 || notes[0].Skipped {
		t.Errorf("notes = %v, want one note on line 3, not marked as skipped", notes)
	}
}

// A converted schedule must be due exactly when cron would run the line. The test compares random schedules at random
// minutes.
func TestCutScheduleMatchesCron(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	randomField := func(spec timeFieldSpec) string {
		a, b := spec.low+rnd.IntN(spec.high-spec.low+1), spec.low+rnd.IntN(spec.high-spec.low+1)
		switch rnd.IntN(6) {
		case 0, 1:
			return "*"
		case 2:
			return fmt.Sprintf("*/%d", 1+rnd.IntN(spec.high+2))
		case 3:
			return fmt.Sprintf("%d-%d/%d", min(a, b), max(a, b), 1+rnd.IntN(5))
		case 4:
			return fmt.Sprintf("%d-%d,%d", min(a, b), max(a, b), a)
		default:
			return fmt.Sprint(a)
		}
	}
	for range 200 {
		var fields [5]string
		for i, spec := range timeFieldSpecs {
			fields[i] = randomField(spec)
		}
		s, _, err := cutStandardSchedule(strings.Join(fields[:], " ") + " x")
		if err != nil {
			t.Fatalf("%v: %v", fields, err)
		}
		_, converted, err := cronexpr.Parse(s.expr, cronexpr.Options{
			Location: time.UTC, DayMatchOr: s.dayMatch == "or", DayMatchAnd: s.dayMatch == "and",
		})
		if err != nil {
			t.Fatalf("%v converts to invalid schedule %+v: %v", fields, s, err)
		}
		cronMatches := newCronMatcher(t, fields)
		for range 1000 {
			at := time.Date(2026, 1, 1, 0, rnd.IntN(4*365*24*60), 0, 0, time.UTC)
			if want := cronMatches(at); converted.Due(at.Unix()) != want {
				t.Fatalf("%v converts to %+v: due at %s = %t, want %t as in cron", fields, s, at, !want, want)
			}
		}
	}
}

// newCronMatcher returns a function that reports whether cron would run a line with these fields at a given time.
func newCronMatcher(t *testing.T, fields [5]string) func(time.Time) bool {
	t.Helper()
	var sets [5]uint64
	for i, spec := range timeFieldSpecs {
		set, err := spec.parseValueSet(fields[i])
		if err != nil {
			t.Fatal(err)
		}
		sets[i] = set
	}
	sets[4] |= sets[4] >> 7 & 1 // Sunday is both 0 and 7
	either := fields[2][0] != '*' && fields[4][0] != '*'
	return func(at time.Time) bool {
		has := func(i, value int) bool { return sets[i]&(1<<value) != 0 }
		dom, dow := has(2, at.Day()), has(4, int(at.Weekday()))
		dayMatches := dom && dow
		if either {
			dayMatches = dom || dow
		}
		return has(0, at.Minute()) && has(1, at.Hour()) && has(3, int(at.Month())) && dayMatches
	}
}

// Files that cron ignores don't become jobs. The rules depend on the cron implementation and on the file's directory.
func TestConvertSkipsFilesThatCronIgnores(t *testing.T) {
	const line = "0 3 * * * root /x\n"
	for _, tc := range []struct {
		path, text     string
		attrs          FileAttributes
		debian, cronie string // part of the expected note, or empty if the file is read
	}{
		{"/etc/cron.d/backup", line, FileAttributes{}, "", ""},
		{"/etc/crontab", line, FileAttributes{}, "", ""},
		{"/srv/copy/cron.d/backup.sh", line, FileAttributes{}, "its name", ""},
		{"/etc/cron.d/a.dpkg-old", line, FileAttributes{}, "its name", ""},
		{"/etc/cron.d/a.rpmsave", line, FileAttributes{}, "its name", "its name"},
		{"/etc/cron.d/a~", line, FileAttributes{}, "its name", "its name"},
		{"/etc/cron.d/.a", line, FileAttributes{}, "its name", "its name"},
		{"/etc/cron.d/a", line + "# end", FileAttributes{}, "", ""},
		{"/etc/crontab", line + "0 4 * * * root /y", FileAttributes{}, "newline", "ignores it"},
		{"/etc/cron.d/a", line, FileAttributes{"mira", 0o644, 1}, "owned by mira", "owned by mira"},
		{"/etc/cron.d/a", line, FileAttributes{"root", 0o664, 1}, "write to it", "write to it"},
		{"/etc/cron.d/a", line, FileAttributes{"root", 0o755, 1}, "", "its mode is 0755"},
		{"/etc/cron.d/a", line, FileAttributes{"root", 0o644, 2}, "hard link", "hard link"},
		{"/var/spool/cron/crontabs/john.doe", "0 3 * * * /x\n", FileAttributes{"john.doe", 0o600, 1}, "", ""},
		{"/var/spool/cron/crontabs/mira", "0 3 * * * /x\n", FileAttributes{"mira", 0o644, 1}, "instead of 0600", ""},
		{"/var/spool/cron/crontabs/mira", "0 3 * * * /x\n", FileAttributes{"kim", 0o600, 1}, "owned by kim",
			"owned by kim"},
	} {
		for cron, want := range map[string]string{Debian: tc.debian, Cronie: tc.cronie} {
			src := Source{
				Name: "tab", Path: tc.path, InCronDir: true, Text: []byte(tc.text), Host: &HostCronSetup{Cron: cron},
			}
			if tc.attrs.Owner != "" {
				src.Attributes = &tc.attrs
			}
			jobs, notes := Convert([]Source{src}, Options{FallbackCron: cron})
			wholeFileIgnored := want != "" && want != "ignores it"
			notesOK := len(notes) == 0
			if want != "" {
				notesOK = len(notes) == 1 && notes[0].Skipped && strings.Contains(notes[0].Text, want)
			}
			if wholeFileIgnored == (len(jobs) > 0) || !notesOK {
				t.Errorf("%s %q %+v under %s: got %d jobs and notes %v, want %q",
					tc.path, tc.text, tc.attrs, cron, len(jobs), notes, want)
			}
		}
	}
	_, notes := Convert([]Source{
		{Name: "old", Path: "/etc/cron.d/old", IsDir: true},
		{Name: "x", Path: "/etc/cron.d/.placeholder", InCronDir: true, Text: []byte("# nothing\n")},
	}, Options{})
	if len(notes) != 1 || !notes[0].Skipped || notes[0].Source != "old" {
		t.Errorf("notes = %v, want only the directory \"old\" reported as skipped", notes)
	}
}

// Only cronie honors CRON_TZ. For a copied crontab the cron implementation is guessed, and a note mentions the guess.
func TestConvertCronTZ(t *testing.T) {
	for _, tc := range []struct {
		path, extraLines string
		host             string
		opts             Options
		zone, want       string
	}{
		{"/etc/cron.d/a", "", Debian, Options{}, "Europe/Zurich", "still run in Europe/Zurich"},
		{"/etc/cron.d/a", "", Cronie, Options{}, "America/New_York", ""},
		{"/tmp/a", "", Debian, Options{FallbackCron: Debian}, "America/New_York", "(if this crontab is from Debian"},
		{"/tmp/a", "", Debian, Options{FallbackCron: Debian, Zone: "Europe/Bern"}, "Europe/Bern",
			" (if this crontab is from Red Hat"},
		{"/etc/cron.d/a", "", Cronie, Options{Zone: "Europe/Bern"}, "America/New_York", ""},
		{"/tmp/a", "", "", Options{FallbackCron: Cronie}, "America/New_York", "(if this crontab is from Debian"},
		{"/tmp/a", "", Debian, Options{Cron: Cronie}, "America/New_York", ""},
		{"/tmp/a", "~ 4 * * * root /y\n", Debian, Options{FallbackCron: Debian}, "America/New_York", ""},
	} {
		text := "CRON_TZ=America/New_York\n0 2 * * * root /x\n" + tc.extraLines
		jobs, notes := Convert([]Source{
			{
				Name: "tab", Path: tc.path, Zone: "Europe/Zurich", Text: []byte(text),
				Host: &HostCronSetup{Cron: tc.host},
			},
		}, tc.opts)
		got := ""
		for _, n := range notes {
			if n.Line == 1 {
				got = n.Text
			}
		}
		if len(jobs) == 0 || jobs[0].Timezone != tc.zone || !strings.Contains(got, tc.want) ||
			(tc.want == "" && got != "") {
			t.Errorf("%+v: wrong time zone or notes: jobs = %+v, notes = %v", tc, jobs, notes)
		}
	}
}

// A random time becomes a fixed time within its range. Identical lines get the same time.
func TestCutScheduleResolvesRandomTimes(t *testing.T) {
	for expr, allowed := range map[string]string{
		"~ * * * *":       "0-59 * * * *",
		"10~20 * * * *":   "10-20 * * * *",
		"~5,50~ * * * *":  "0-5,50-59 * * * *",
		"0~59/15 * * * *": "* * * * *",
		"* ~ ~ ~ ~":       "* 0-23 1-28 * *",
	} {
		for i := range 50 {
			line := fmt.Sprintf("%s /x %d", expr, i)
			var r crontabParser
			s, _, err := r.cutSchedule(line)
			again, _, _ := r.cutSchedule(line)
			if err != nil || s != again || strings.Contains(s.expr, "~") {
				t.Fatalf("%s: got %+v, then %+v, err = %v; want the same schedule twice, without ~",
					line, s, again, err)
			}
			got, want := strings.Fields(s.expr), strings.Fields(allowed)
			for j, spec := range timeFieldSpecs {
				gotSet, err := spec.parseValueSet(got[j])
				allowedSet, _ := spec.parseValueSet(want[j])
				if err != nil || gotSet == 0 || gotSet&^allowedSet != 0 {
					t.Errorf("%s converts to %s, want a time within %s (err = %v)", line, s.expr, allowed, err)
				}
			}
		}
	}
	jobs, notes := Convert([]Source{
		{
			Name:      "tab",
			Path:      "/etc/cron.d/a",
			InCronDir: true,
			Text:      []byte("~ 4 * * * root /x\n0 4 * * * root -n /x\n"),
			Host:      &HostCronSetup{Cron: Debian},
		},
	}, Options{})
	if len(jobs) != 0 || len(notes) != 2 || !notes[0].Skipped || !notes[1].Skipped {
		t.Errorf("jobs = %+v, notes = %v; want both lines skipped under Debian's cron", jobs, notes)
	}
}

func TestResourceLimitsForUIDRanges(t *testing.T) {
	for _, c := range []struct {
		domain, user string
		want         bool
	}{
		{"1000:2000", "app", true},
		{"1000:", "app", true},
		{":1000", "app", true},
		{"other", "app", false},
		{"1000:2000", "root", false},
		{"0:999", "root", true},
		{":0", "root", true},
	} {
		host := &HostCronSetup{LimitedUsers: []string{c.domain}}
		if got := host.mayHaveResourceLimits(c.user); got != c.want {
			t.Errorf("limits for %s apply to %s = %t, want %t", c.domain, c.user, got, c.want)
		}
	}
}

// Variables and limits that cron applied through PAM are reported, but only if the machine has any.
func TestConvertReportsPAMSettings(t *testing.T) {
	host := &HostCronSetup{Variables: []string{"http_proxy", "LANG"}, LimitedUsers: []string{"www-data", "@staff"}}
	text := []byte("LANG=C\n* * * * * www-data /x\n* * * * * root /y\n")
	_, notes := Convert([]Source{{Name: "tab", Path: "/etc/crontab", Text: text, Host: host}}, Options{})
	if len(notes) != 2 || !strings.Contains(notes[0].String(), "(http_proxy)") ||
		!strings.Contains(notes[1].String(), "(www-data)") {
		t.Errorf("notes = %v, want one for http_proxy and one for www-data", notes)
	}
	_, notes = Convert([]Source{{Name: "tab", Path: "/etc/crontab", Text: text, Host: &HostCronSetup{}}}, Options{})
	if len(notes) != 0 {
		t.Errorf("without PAM settings: notes = %v, want none", notes)
	}
}

func TestConvertReportsCRLineEnds(t *testing.T) {
	for _, tc := range []struct {
		name, text string
		inCronDir  bool
	}{
		{"comment first", "# backup\r0 2 * * * root backup\r", false},
		{"variable first", "MAILTO=ops\r0 2 * * * root backup\r", false},
		{"job first", "0 1 * * * root dump\r0 2 * * * root backup\r", false},
		{"final LF", "# backup\r0 2 * * * root backup\r\n", false},
		{"in cron's directory", "MAILTO=ops\r0 2 * * * root backup\r", true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			src := Source{Name: "tab", Path: "/etc/cron.d/tab", Text: []byte(tc.text), InCronDir: tc.inCronDir}

			jobs, notes := Convert([]Source{src}, Options{Cron: Debian})

			if len(jobs) > 0 || len(notes) != 1 || !notes[0].Skipped || !strings.Contains(notes[0].Text, "only CR") {
				t.Errorf("jobs = %v, notes = %v; want no jobs and one note about CR", jobs, notes)
			}
		})
	}
}
