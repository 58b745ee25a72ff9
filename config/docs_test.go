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

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// docs/jobs.md and docs/configuration.md must have a table row for every key and setting, with the current default.
func TestDocsListEveryKeyAndDefault(t *testing.T) {
	section := func(page, title string) string {
		text, err := os.ReadFile("../docs/" + page)
		if err != nil {
			t.Fatal(err)
		}
		_, after, ok := strings.Cut(string(text), "\n## "+title+"\n")
		if !ok {
			t.Fatalf("docs have no section %q", title)
		}
		before, _, _ := strings.Cut(after, "\n## ")
		return before
	}
	assertHasLine := func(text, line string) {
		t.Helper()
		if !strings.Contains(text, "\n"+line) {
			t.Errorf("docs have no line starting with: %s", line)
		}
	}
	jobs := section("jobs.md", "Job keys")
	for _, key := range jobKeys {
		assertHasLine(jobs, fmt.Sprintf("| `%s` |", key))
	}
	settings := section("configuration.md", "Settings of the cluster")
	defaults := reflect.ValueOf(model.DefaultSettings().WithMonthOfHistory())
	for i := range defaults.NumField() {
		key, _, _ := strings.Cut(defaults.Type().Field(i).Tag.Get("json"), ",")
		value := defaultCell(defaults.Field(i).Interface())
		switch key {
		case "written":
			continue
		case "history_delay": // 0 means the default
			value = defaultCell(new(model.Settings).DeletionDelay())
		case "min_voters": // likewise
			value = tableCell("3")
		case "none_waits": // the YAML key has the opposite meaning
			key, value = "waiting_wrappers", tableCell("true")
		}
		assertHasLine(settings, fmt.Sprintf("| `%s` |%s|", key, value))
	}
	for _, key := range append(slices.Clone(saltAPIKeys), searchAccessKeys...) {
		if !strings.Contains(settings, "`"+key+"`") {
			t.Errorf("docs do not list key %s of salt_api or elasticsearch_access", key)
		}
	}
	node := section("configuration.md", "Settings of one node")
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	AddFlags(fs)
	for _, o := range new(Node).options() {
		name := "`--" + o.flag + "`"
		if o.short != "" {
			name = "`-" + o.short + "`, " + name
		}
		f := fs.Lookup(o.flag)
		value := f.DefValue
		if f.Value.Type() == "stringSlice" {
			value = ""
		}
		assertHasLine(node, fmt.Sprintf("| %s |%s|", name, tableCell(value)))
	}
}

// tableCell formats a default value, which may be empty, as a Markdown table cell.
func tableCell(text string) string {
	if text == "" {
		return " "
	}
	return " `" + text + "` "
}

// defaultCell returns the table cell for a default value, written as an operator would write it.
func defaultCell(v any) string {
	switch v := v.(type) {
	case time.Duration:
		return tableCell(units.FormatDuration(v))
	case int64:
		return tableCell(units.FormatSize(v))
	case []string, []model.SaltAPI, model.DestinationAuth, *model.OIDC, []model.Channel,
		map[string]model.Resource:
		return tableCell("")
	default:
		return tableCell(fmt.Sprint(v))
	}
}

// Every job key must appear in an example in the documentation. The exceptions are keys from the Python
// Saltpeter that always cause a warning.
func TestDocsHaveExampleForEveryJobKey(t *testing.T) {
	var examples strings.Builder
	for _, name := range []string{
		"jobs.md", "schedules.md", "examples.md", "retries.md", "chains.md", "rollouts.md",
		"notifications.md", "salt.md", "salt-states.md",
	} {
		text, err := os.ReadFile("../docs/" + name)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range yamlExamplePattern.FindAllStringSubmatch(string(text), -1) {
			examples.WriteString(m[1])
		}
	}
	for _, key := range jobKeys {
		if !slices.Contains([]string{"utc", "hard_timeout", "group"}, key) &&
			!regexp.MustCompile(`(?m)(^| |\{)`+key+`:`).MatchString(examples.String()) {
			t.Errorf("no example uses the key %s", key)
		}
	}
}

// yamlExamplePattern matches the example files in a document: yaml code blocks, and here-documents that are written to
// *.yaml files.
var yamlExamplePattern = regexp.MustCompile("(?ms)^```yaml\n(.*?)^```$|\\.yaml <<'END'\n(.*?)^END$")

// The examples in the documentation must load without problems, except for references to jobs that an example does not
// define, notes about templates, and differences from the Python Saltpeter.
func TestDocsExamplesLoadCleanly(t *testing.T) {
	for name, minExamples := range map[string]int{
		"local.md":         1,
		"examples.md":      9,
		"jobs.md":          2,
		"schedules.md":     2,
		"notifications.md": 2,
		"channels.md":      1,
		"configuration.md": 1,
		"quickstart.md":    1,
		"salt.md":          1,
		"search.md":        1,
		"stopping.md":      1,
		"concepts.md":      1,
		"security.md":      1,
	} {
		text, err := os.ReadFile("../docs/" + name)
		if err != nil {
			t.Fatal(err)
		}
		found := 0
		for _, m := range yamlExamplePattern.FindAllStringSubmatch(string(text), -1) {
			example := m[1] + m[2]
			if strings.HasPrefix(example, "name: ") { // a node file, not cluster configuration
				continue
			}
			found++
			for _, p := range loadYAML(example).Diagnostics {
				// The dates in the examples will eventually be in the past.
				if !p.IsPythonDifference && !strings.Contains(p.Message, "no job") &&
					!strings.Contains(p.Message, "a template") &&
					!strings.Contains(p.Message, "no future dates") {
					t.Errorf("%s: unexpected problem %v in\n%s", name, p, example)
				}
			}
		}
		if found < minExamples {
			t.Errorf("%s has %d examples, want at least %d", name, found, minExamples)
		}
	}
}
