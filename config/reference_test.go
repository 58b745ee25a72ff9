package config

import (
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/units"
)

// TestReference holds docs/jobs.md and docs/configuration.md to the code: they have a line for every key and setting, with the default
// that is active.
func TestReference(t *testing.T) {
	section := func(page, title string) string {
		text, err := os.ReadFile("../docs/" + page)
		if err != nil {
			t.Fatal(err)
		}
		_, after, ok := strings.Cut(string(text), "\n## "+title+"\n")
		if !ok {
			t.Fatalf("there is no section %q", title)
		}
		before, _, _ := strings.Cut(after, "\n## ")
		return before
	}
	wants := func(in, line string) {
		t.Helper()
		if !strings.Contains(in, "\n"+line) {
			t.Errorf("no line begins with: %s", line)
		}
	}
	jobs := section("jobs.md", "Keys")
	for _, key := range jobKeys {
		wants(jobs, fmt.Sprintf("| `%s` |", key))
	}
	settings := section("configuration.md", "Settings of the cluster")
	defaults := reflect.ValueOf(saltpeter.DefaultSettings().KeepingAMonth())
	for i := range defaults.NumField() {
		key, _, _ := strings.Cut(defaults.Type().Field(i).Tag.Get("json"), ",")
		value := shown(defaults.Field(i).Interface())
		switch key {
		case "written":
			continue
		case "history_delay": // 0 stands for the default
			value = shown(new(saltpeter.Settings).DeletionDelay())
		case "none_waits": // written the other way round
			key, value = "waiting_wrappers", quoted("true")
		}
		wants(settings, fmt.Sprintf("| `%s` |%s|", key, value))
	}
	for _, key := range append(slices.Clone(saltAPIKeys), searchAccessKeys...) {
		if !strings.Contains(settings, "`"+key+"`") {
			t.Errorf("%s of salt_api or elasticsearch_access is missing", key)
		}
	}
	node := section("configuration.md", "Settings of one node")
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	AddFlags(fs)
	for _, o := range options() {
		name := "`--" + o.flag + "`"
		if o.short != "" {
			name = "`-" + o.short + "`, " + name
		}
		f := fs.Lookup(o.flag)
		value := f.DefValue
		if f.Value.Type() == "stringSlice" {
			value = ""
		}
		wants(node, fmt.Sprintf("| %s |%s|", name, quoted(value)))
	}
}

// quoted gives the cell of a table with a default, which may be none.
func quoted(text string) string {
	if text == "" {
		return " "
	}
	return " `" + text + "` "
}

// shown gives a default as an operator would write it.
func shown(v any) string {
	switch v := v.(type) {
	case time.Duration:
		return quoted(units.ShowDuration(v))
	case int64:
		return quoted(units.ShowSize(v))
	case []string, []saltpeter.SaltAPI, saltpeter.SearchAccess, *saltpeter.OIDC, []saltpeter.Channel, map[string]saltpeter.Resource:
		return quoted("")
	default:
		return quoted(fmt.Sprint(v))
	}
}

// Each key of a job stands in an example in docs/jobs.md or docs/examples.md, but for those that always give a warning, for people from the Python program.
func TestEveryKeyHasAnExample(t *testing.T) {
	var examples strings.Builder
	for _, name := range []string{"jobs.md", "examples.md", "rollouts.md", "notifications.md"} {
		text, err := os.ReadFile("../docs/" + name)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range yamlBlocks.FindAllStringSubmatch(string(text), -1) {
			examples.WriteString(m[1])
		}
	}
	for _, key := range jobKeys {
		if !slices.Contains([]string{"utc", "hard_timeout", "group"}, key) && !regexp.MustCompile(`(?m)(^| |\{)`+key+`:`).MatchString(examples.String()) {
			t.Errorf("%s is in no example", key)
		}
	}
}

// yamlBlocks are the examples of files in a document: blocks marked as such, and what commands write into *.yaml files.
var yamlBlocks = regexp.MustCompile("(?ms)^```yaml\n(.*?)^```$|\\.yaml <<'END'\n(.*?)^END$")

// The examples in the documents are read without a word, but for those that show how it looks when nothing starts.
func TestExamplesInDocuments(t *testing.T) {
	for name, least := range map[string]int{"local.md": 1, "examples.md": 10, "jobs.md": 2, "notifications.md": 2, "configuration.md": 1, "quickstart.md": 1, "search.md": 1, "security.md": 1} {
		text, err := os.ReadFile("../docs/" + name)
		if err != nil {
			t.Fatal(err)
		}
		found := 0
		for _, m := range yamlBlocks.FindAllStringSubmatch(string(text), -1) {
			example := m[1] + m[2]
			if strings.HasPrefix(example, "name: ") { // a node's own file
				continue
			}
			found++
			for _, p := range one(example).Problems {
				if !p.Python && !strings.Contains(p.Message, "no job") && !strings.Contains(p.Message, "no future dates") { // in some years
					t.Errorf("%s: %v in\n%s", name, p, example)
				}
			}
		}
		if found < least {
			t.Errorf("%s has %d examples, want %d at least", name, found, least)
		}
	}
}
