package archtest

import (
	"os"
	"regexp"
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
