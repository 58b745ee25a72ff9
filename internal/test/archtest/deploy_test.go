package archtest

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func readProjectFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile("../../../" + path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// Releases must be built as the tests are: with the newest patch release of the same version of Go.
func TestReleasesUseTheTestedGo(t *testing.T) {
	workflow := readProjectFile(t, ".github/workflows/ci.yaml")
	tested := regexp.MustCompile(`golang:(\d+\.\d+)-`).FindStringSubmatch(workflow)
	if tested == nil {
		t.Fatal("the workflow ci names no image golang:MAJOR.MINOR")
	}

	for _, want := range []struct{ file, text string }{
		{".github/workflows/release.yaml", `go-version: "` + tested[1] + `"`},
		{".github/workflows/release.yaml", "check-latest: true"},
		{"deploy/docker/Dockerfile", "golang:" + tested[1] + " "},
	} {
		if !strings.Contains(readProjectFile(t, want.file), want.text) {
			t.Errorf("%s lacks %q", want.file, want.text)
		}
	}
}

func TestPrometheusAlertsHaveSeverityAndSummary(t *testing.T) {
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert               string
				Labels, Annotations map[string]string
			}
		}
	}
	if err := yaml.Unmarshal([]byte(readProjectFile(t, "deploy/prometheus/saltpeter.rules.yaml")), &file); err != nil {
		t.Fatal(err)
	}

	alerts := 0
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			if rule.Alert == "" {
				continue
			}
			alerts++
			if rule.Labels["severity"] == "" || rule.Annotations["summary"] == "" {
				t.Errorf("%s lacks a severity or a summary", rule.Alert)
			}
		}
	}
	if alerts == 0 {
		t.Error("the file has no alerts")
	}
}

// The table in docs/monitoring.md must say for each of Prometheus' rules what pages. Production's routes drop the rules
// that they don't name.
func TestEveryPrometheusRulePagesOrIsCovered(t *testing.T) {
	alertName := regexp.MustCompile(`Saltpeter[A-Z]\w+`)
	rules := regexp.MustCompile(`- alert: (\w+)`).
		FindAllStringSubmatch(readProjectFile(t, "deploy/prometheus/saltpeter.rules.yaml"), -1)
	_, table, _ := strings.Cut(readProjectFile(t, "docs/monitoring.md"), "## What pages")
	ofNodes := alertName.FindAllString(readProjectFile(t, "sinks/notify/alertmanager.go"), -1)
	paging, dropped := readRoutedAlerts(t, alertName)

	if rows := strings.Count(table, "\n| `Saltpeter"); rows != len(rules) || rows == 0 {
		t.Errorf("the table has %d rows for %d rules", rows, len(rules))
	}
	for _, rule := range rules {
		t.Run(rule[1], func(t *testing.T) {
			_, row, _ := strings.Cut(table, "\n| `"+rule[1]+"` | ")
			row, _, _ = strings.Cut(row, "\n")
			covers := alertName.FindAllString(row, -1)

			isRouted := slices.Contains(paging, rule[1])
			if strings.HasPrefix(row, "itself") != isRouted {
				t.Errorf("the table says %q, but the routes page for it: %t", row, isRouted)
			}
			if !isRouted && len(covers) == 0 && !strings.HasPrefix(row, "an early warning") {
				t.Errorf("nothing pages for it, and it is no early warning: %q", row)
			}
			for _, name := range covers {
				if !slices.Contains(ofNodes, name) || slices.Contains(dropped, name) {
					t.Errorf("%s is no alert from the nodes that pages", name)
				}
			}
		})
	}
}

// readRoutedAlerts returns the alerts that Production's routes name, and page for or always drop.
func readRoutedAlerts(t *testing.T, alertName *regexp.Regexp) (paging, dropped []string) {
	var file struct {
		Route struct {
			Routes []struct {
				Matchers []string
				Receiver string
			}
		}
	}
	if err := yaml.Unmarshal([]byte(readProjectFile(t, "deploy/prometheus/alertmanager.yml")), &file); err != nil {
		t.Fatal(err)
	}
	for _, route := range file.Route.Routes {
		names := alertName.FindAllString(route.Matchers[0], -1)
		if route.Receiver != "nobody" {
			paging = append(paging, names...)
		} else if len(route.Matchers) == 1 {
			dropped = append(dropped, names...)
		}
	}
	return paging, dropped
}
