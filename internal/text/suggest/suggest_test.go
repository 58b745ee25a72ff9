package suggest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestNearest(t *testing.T) {
	names := []string{
		"web-2", "command", "target_type", "hour", "min", "timeout", "backup_databases", "rotate_certs", "restore",
		"status", "start", "db07", "db33", "db19",
	}
	for word, want := range map[string]string{
		"comand":                      "command",
		"taget_type":                  "target_type",
		"hours":                       "hour",
		"mni":                         "min",
		"timout":                      "timeout",
		"nothing":                     "",
		"x":                           "",
		"zzzzzz":                      "",
		"":                            "",
		"backup_databses":             "backup_databases",
		"strat":                       "start",
		"STATUS":                      "status",
		"rotate":                      "rotate_certs",
		"db07.example.com":            "db07",
		"db":                          "db07 db19 db33",
		"db3":                         "db33",
		"bd07":                        "db07",
		"web_2":                       "web-2",
		strings.Repeat("command", 10): "",
	} {
		if got := strings.Join(Nearest(word, names), " "); got != want {
			t.Errorf("%s: %q, want %q", word, got, want)
		}
	}
	if got := DidYouMean("hm", []string{"hn", "ho", "hp", "hl"}); got != "did you mean hl, hn, ho?" {
		t.Error(got)
	}
}

// BenchmarkNearest looks up one word among 50,000 names.
func BenchmarkNearest(b *testing.B) {
	names := make([]string, 50_000)
	for i := range names {
		names[i] = fmt.Sprintf("group-%02d-job-%05d", i%37, i)
	}
	for b.Loop() {
		Nearest("missing-job-12345", names)
	}
}

func TestEditDistance(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want int
	}{
		{"", "", 0},
		{"", "abc", 3},
		{"abc", "abc", 0},
		{"commnad", "command", 1},
		{"strat", "start", 1},
		{"jobs", "job", 1},
		{"kitten", "sitting", 3},
		{"größe", "grösse", 2},
	} {
		if got := editDistance(c.a, c.b, 9); got != c.want {
			t.Errorf("%q to %q: got %d, want %d", c.a, c.b, got, c.want)
		}
		if got := editDistance(c.b, c.a, 9); got != c.want {
			t.Errorf("%q to %q: got %d, want %d", c.b, c.a, got, c.want)
		}
	}
}

func TestSimilarAcceptsPartsOfNames(t *testing.T) {
	names := []string{"nightly_dump", "db-07.example.net", "db-08.example.net", "web1"}
	for input, want := range map[string][]string{
		"web2":              {"web1"},
		"DUMP":              {"nightly_dump"},
		"db07":              {"db-07.example.net"},
		"db-08.other.place": {"db-08.example.net"},
		"unrelated":         nil,
		"":                  nil,
	} {
		if got := Similar(input, names); !slices.Equal(got, want) {
			t.Errorf("Similar(%q) = %q, want %q", input, got, want)
		}
	}
}
