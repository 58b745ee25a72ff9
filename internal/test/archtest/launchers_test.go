package archtest

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// rigsWithOwnLauncher lists the rigs whose launcher lacks abilities of the real one, each with the reason.
var rigsWithOwnLauncher = map[string]string{
	"bench/rig":               "it measures the nodes without Salt, as docs/performance.md says",
	"integration/salt/launch": "it sends our commands with Salt's own client, to test only those",
}

// readSources returns the text of the Go files in and below some directories, by their directory.
func readSources(t *testing.T, dirs ...string) map[string]string {
	t.Helper()
	sources := map[string]string{}
	for _, dir := range dirs {
		err := fs.WalkDir(os.DirFS("../../.."), dir, func(file string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Name() == "node_modules" {
				return fs.SkipDir
			}
			if err == nil && strings.HasSuffix(file, ".go") {
				sources[path.Dir(file)] += readProjectFile(t, file)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return sources
}

// Without one of its optional interfaces, the scheduler silently takes another branch.
func TestSaltLauncherHasEveryAbility(t *testing.T) {
	scheduler := readSources(t, "scheduler")["scheduler"]
	declarations := readProjectFile(t, "app/salt/launcher.go")
	abilities := map[string]bool{}
	lookup := regexp.MustCompile(`abilityOf\[(?:optional\.)?(\w\w+)\]`)
	for _, match := range lookup.FindAllStringSubmatch(scheduler, -1) {
		abilities[match[1]] = true
	}

	for ability := range abilities {
		if !regexp.MustCompile(`\.` + ability + ` += saltLauncher{}`).MatchString(declarations) {
			t.Errorf("app/salt/launcher.go doesn't declare that saltLauncher is a %s", ability)
		}
	}
	if declared := strings.Count(declarations, "= saltLauncher{}"); declared != len(abilities) {
		t.Errorf("the scheduler uses abilityOf for %d of the %d abilities", len(abilities), declared)
	}
	assertion := regexp.MustCompile(`(?i)launcher(For\(.*\))?\.\([\w.]{2,}\)`)
	if found := assertion.FindString(scheduler); found != "" {
		t.Errorf("use abilityOf instead of %s", found)
	}
}

func TestRigsKeepTheLaunchersAbilities(t *testing.T) {
	hook := regexp.MustCompile(`Launcher(:| =) +func\((\w+ )?scheduler\.Launcher\)`)
	var lacking []string
	for dir, source := range readSources(t, "bench", "integration") {
		if hook.MatchString(source) && !strings.Contains(source, ") Unwrap() scheduler.Launcher {") {
			lacking = append(lacking, dir)
		}
	}

	for _, dir := range lacking {
		if rigsWithOwnLauncher[dir] == "" {
			t.Errorf("the launcher of %s hides abilities; give it the method Unwrap", dir)
		}
	}
	for dir := range rigsWithOwnLauncher {
		if !slices.Contains(lacking, dir) {
			t.Errorf("%s no longer belongs in rigsWithOwnLauncher", dir)
		}
	}
}
