package model

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/syscollective/saltpeter/internal/test/await"
)

func TestLaunchIDFormatsAsSaltJID(t *testing.T) {
	at := time.Date(2026, 11, 23, 13, 47, 30, 123456000, time.UTC)
	if got := LaunchIDAt(at).String(); got != "20261123134730123456" {
		t.Fatalf("launch ID = %s, want 20261123134730123456", got)
	}
	rapid.Check(t, func(t *rapid.T) {
		id := LaunchID(rapid.Int64Range(0, 4_000_000_000_000_000).Draw(t, "micros"))
		parsed, err := ParseLaunchID(id.String())
		if err != nil || parsed != id {
			t.Fatalf("ID %d formats as %s and parses as %d, %v, want the same ID", id, id, parsed, err)
		}
		if next := (id + 1).String(); next <= id.String() {
			t.Fatalf("%s does not sort after %s", next, id)
		}
	})
	for _, bad := range []string{
		"", "2026112313473012345", "20261323134730123456", "2026112313473012345x", "202611231347301234567",
	} {
		if _, err := ParseLaunchID(bad); err == nil {
			t.Errorf("ParseLaunchID(%q) succeeded, want an error", bad)
		}
	}
}

func TestBatchOf(t *testing.T) {
	for _, c := range []struct {
		b       Batch
		n, want int
	}{
		{Batch{}, 7, 7}, {Batch{Size: 3}, 7, 3}, {Batch{Size: 9}, 7, 7}, {Batch{Size: 10, Percent: true}, 7, 1},
		{Batch{Size: 50, Percent: true}, 7, 4}, {Batch{Size: 100, Percent: true}, 7, 7}, {Batch{Size: 5}, 0, 0},
	} {
		if got := c.b.SizeFor(c.n); got != c.want {
			t.Errorf("%+v of %d: got %d, want %d", c.b, c.n, got, c.want)
		}
	}
}

func TestCheckJobName(t *testing.T) {
	for _, good := range []string{"a", "backup db/1", "größe", strings.Repeat("x", 128)} {
		if err := CheckJobName(good); err != nil {
			t.Errorf("CheckJobName(%q) = %v, want nil", good, err)
		}
	}
	for _, bad := range []string{"", "a\nb", "\x00", "\xff", strings.Repeat("x", 129), "a\u0085"} {
		if CheckJobName(bad) == nil {
			t.Errorf("CheckJobName(%q) = nil, want an error", bad)
		}
	}
}

func TestStateNamesRoundTrip(t *testing.T) {
	for _, s := range TargetStates() {
		if got, ok := ParseTargetState(s.String()); !ok || got != s {
			t.Errorf("target state %d: %s parses as %d, want the same state", s, s, got)
		}
		if s.Final() != (len(s.Successors()) == 0) {
			t.Errorf("%s: want Final() to be true exactly when there are no successors", s)
		}
	}
	for s := RunClaimed; s <= RunNoTargets; s++ {
		if got, ok := ParseRunState(s.String()); !ok || got != s {
			t.Errorf("run state %d: %s parses as %d, want the same state", s, s, got)
		}
	}
	for s := ScopeAll; s <= ScopeMachine; s++ {
		if got, ok := ParseScope(s.String()); !ok || got != s {
			t.Errorf("scope %d: %s parses as %d, want the same scope", s, s, got)
		}
	}
}

func TestWindowEndsWhenExpiredOrCanceled(t *testing.T) {
	w := Window{FromMillis: 10, UntilMillis: 20}
	for at, want := range map[int64]bool{9: false, 10: true, 19: true, 20: false} {
		if w.ActiveAt(at) != want {
			t.Errorf("ActiveAt(%d) = %v, want the opposite", at, !want)
		}
	}
	w.CanceledMillis = 15
	if w.ActiveAt(15) || !w.ActiveAt(14) {
		t.Error("window canceled at 15: want it active at 14 and inactive at 15")
	}
	w.CanceledMillis = 30
	if w.End() != 20 {
		t.Errorf("End() = %d for a window canceled after it expired, want 20", w.End())
	}
}

func TestErrorfWrapsCause(t *testing.T) {
	err := error(Errorf(CodeNotFound, "read thing: %w", io.EOF).WithHint("look %s", "there"))
	if !errors.Is(err, io.EOF) || CodeOf(err) != CodeNotFound || err.Error() != "read thing: EOF" {
		t.Fatalf("err = %v with code %s, want a wrapped io.EOF with CodeNotFound", err, CodeOf(err))
	}
	if e, ok := errors.AsType[*Error](err); !ok || e.Hint != "look there" {
		t.Fatalf("error = %+v, want an *Error with the hint", e)
	}
	if CodeOf(io.EOF) != CodeInternal {
		t.Fatal("the code of a plain error is not CodeInternal")
	}
}

func TestDigestIgnoresJobSource(t *testing.T) {
	a, b := Job{Name: "j", Source: "a.yaml:1"}, Job{Name: "j", Source: "a.yaml:2"}
	encodedA, err := a.Encode()
	if err != nil {
		t.Fatal(err)
	}
	encodedB, err := b.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if DigestOf(encodedA) != DigestOf(encodedB) {
		t.Fatal("the digest depends on the job's position in its source file")
	}
	decoded, err := DecodeJob(encodedA)
	if err != nil || decoded.Name != "j" {
		t.Fatalf("decoded job = %+v, %v, want job j", decoded, err)
	}
}

func TestGrantLimitStaysBelowLostAfter(t *testing.T) {
	for lostAfter, want := range map[time.Duration]time.Duration{
		time.Minute: 20 * time.Second, time.Hour: 20 * time.Second, 6 * time.Second: 2 * time.Second,
	} {
		if got := GrantTTL(lostAfter); got != want {
			t.Errorf("GrantTTL(%s) = %s, want %s", lostAfter, got, want)
		}
	}
}

func TestParseGrant(t *testing.T) {
	for text, want := range map[string]string{
		"viewer":                "viewer",
		"admin":                 "admin",
		"operator":              "operator",
		"operator:db":           "operator:db",
		"operator: db, web ,db": "operator:db,web",
	} {
		role, groups, err := ParseRoleSpec(text)
		if got := FormatRoleSpec(role, groups); err != nil || got != want {
			t.Errorf("role spec %q formats as %s, %v, want its canonical form", text, got, err)
		}
	}
	for _, text := range []string{
		"", "root", "viewer:db", "admin:db", "operator:", "operator:db,,web", "operator:a\nb",
		"operator:" + strings.Repeat("a", MaxJobName+1),
	} {
		if role, groups, err := ParseRoleSpec(text); err == nil {
			t.Errorf("ParseRoleSpec(%q) = %s, want an error", text, FormatRoleSpec(role, groups))
		}
	}
}

func TestMatchPattern(t *testing.T) {
	tests := []struct {
		pattern             string
		matches, mismatches []string
	}{
		{"web-*", []string{"web-", "web-1", "web-1.example.com"}, []string{"web", "xweb-1", "Web-1"}},
		{"*", []string{"", "a", "a/b"}, nil},
		{"*.db.*", []string{"a.db.b", ".db.", "a.db.db.c"}, []string{"a.db", "db.b"}},
		{"db?", []string{"db1", "db☃"}, []string{"db", "db12"}},
		{"db[1-3]", []string{"db1", "db3"}, []string{"db4", "db-", "db"}},
		{"db[!1-3]", []string{"db4", "db-", "db☃"}, []string{"db1", "db"}},
		{"db[]a]", []string{"db]", "dba"}, []string{"db[", "dbb"}},
		{"db[1", []string{"db[1"}, []string{"db1"}},
		{"db[!", []string{"db[!"}, []string{"db!"}},
		{"[ä-ö]x", []string{"äx", "öx"}, []string{"ax", "üx"}},
		{"[-a]", []string{"-", "a"}, []string{"b"}},
		{"[a-]", []string{"-", "a"}, []string{"b"}},
		{"a**b", []string{"ab", "axxb"}, []string{"a", "abc"}},
		{"", []string{""}, []string{"a"}},
		{"☃*", []string{"☃", "☃1"}, []string{"1"}},
	}
	for _, test := range tests {
		for _, name := range test.matches {
			if !MatchPattern(test.pattern, name) {
				t.Errorf("%q does not match %q", test.pattern, name)
			}
		}
		for _, name := range test.mismatches {
			if MatchPattern(test.pattern, name) {
				t.Errorf("%q matches %q, want no match", test.pattern, name)
			}
		}
	}
}

// Matching must be fast, because patterns come from users and are matched while log entries are applied.
func TestMatchPatternIsFastWithManyStars(t *testing.T) {
	pattern, name := "", ""
	for range 40 {
		pattern, name = pattern+"*a", name+"aaaaa"
	}
	matched := make(chan bool, 1)

	go func() { matched <- MatchPattern(pattern+"*b", name) }()

	// Trying every way to divide the name among the stars would take over 10^40 steps.
	if await.Receive(t, "the end of MatchPattern", matched) {
		t.Error("MatchPattern = true, want no match")
	}
}

func TestNumbersKeepsMostRecent(t *testing.T) {
	var n RecentNumbers
	for i := range uint64(1000) {
		n = n.With(i)
	}
	for number, want := range map[uint64]bool{999: true, 950: true, 99: false, 9: false, 0: false, 1000: false} {
		if n.Has(number) != want {
			t.Errorf("Has(%d) = %t for %q, want the opposite", number, n.Has(number), n)
		}
	}
	if RecentNumbers("").Has(0) || len(n) > maxRecentNumbersBytes {
		t.Errorf("set has %d bytes, want at most maxRecentNumbersBytes, and no 0 in an empty set", len(n))
	}
}

func TestParseShare(t *testing.T) {
	for text, want := range map[string]Share{
		"0%": 0, "2%": 200, " 2 % ": 200, "99.5%": 9950, "0.25%": 25, "100%": FullShare, "007%": 700,
	} {
		got, err := ParseShare(text)
		if err != nil || got != want {
			t.Errorf("ParseShare(%q) = %v, %v, want the share listed in the table", text, got, err)
		}
		if reparsed, err := ParseShare(got.String()); err != nil || reparsed != got {
			t.Errorf("%q parses as %v, %v, want the original share", got, reparsed, err)
		}
	}
	for _, text := range []string{
		"", "%", "2", "-1%", "+1%", "101%", "100.01%", "1.234%", "1.%", ".5%", "1e1%", "1_0%", "1 0%", "٢%",
		"99999999999999999999%",
	} {
		if got, err := ParseShare(text); err == nil {
			t.Errorf("ParseShare(%q) = %v, want an error", text, got)
		}
	}
}

// Shares are not rounded: 2% allows one machine out of 50, but none out of 49.
func TestShareOf(t *testing.T) {
	for _, test := range []struct {
		share Share
		n     int
		total int
		above bool
		below bool
	}{
		{200, 1, 50, false, false},
		{200, 1, 49, true, false},
		{200, 80, 4000, false, false},
		{200, 81, 4000, true, false},
		{9950, 199, 200, false, false},
		{9950, 198, 200, false, true},
		{FullShare, 3, 3, false, false},
		{FullShare, 2, 3, false, true},
		{200, 1_000_000, 1_000_000, true, false},
	} {
		if got := test.share.CompareRatio(test.n, test.total); (got > 0) != test.above || (got < 0) != test.below {
			t.Errorf("CompareRatio(%d, %d) of %s = %d, which has the wrong sign", test.n, test.total, test.share, got)
		}
	}
}

// Users plan around each machine's splay delay, so the delays must not change between versions.
func TestSplayDelayIsStableAndUniform(t *testing.T) {
	job := &Job{Name: "backup", Splay: 10 * time.Minute}
	sum := time.Duration(0)
	shortest := job.Splay
	longest := time.Duration(0)
	for i := range 5000 {
		delay := job.SplayDelay(fmt.Sprintf("web-%04d", i))
		sum += delay
		shortest = min(shortest, delay)
		longest = max(longest, delay)
	}
	mean := sum / 5000
	if shortest < 0 || shortest > time.Second ||
		longest >= job.Splay || longest < job.Splay-time.Second ||
		mean < 290*time.Second || mean > 310*time.Second {
		t.Errorf("delays range from %s to %s with mean %s, want them uniform over the splay", shortest, longest, mean)
	}
	for machine, want := range map[string]string{"web-0001": "1m6.491s", "db07": "2m13.221s"} {
		if got := job.SplayDelay(machine).Round(time.Millisecond).String(); got != want {
			t.Errorf("SplayDelay(%s) = %s, want %s", machine, got, want)
		}
	}
	if got := (&Job{Name: "backup"}).SplayDelay("db07"); got != 0 {
		t.Errorf("SplayDelay without splay = %s, want 0", got)
	}
}
