package main

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"net/http"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// tablePrinters has an entry for each function that builds a table. The entry prints that table, and gets made-up
// arguments.
func tablePrinters(t *testing.T, c *cli) map[string]any {
	answering := func(answer any) *client.Client {
		c.addr = startServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			json.NewEncoder(w).Encode(answer)
		}))
		cl, err := c.apiClient()
		if err != nil {
			t.Fatal(err)
		}
		return cl
	}

	return map[string]any{
		"clusterMemberTable": c.showCluster,
		"listClusterMembers": func(v api.Cluster) { c.listClusterMembers(t.Context(), answering(v), nil) },
		"listRevisions": func(v []api.Revision) {
			c.listRevisions(t.Context(), answering(api.Page[api.Revision]{Items: v}), 0)
		},
		"runsTable": func(v []api.Run) {
			ofMachine := c.runsTable(v)
			c.addMachineColumns(ofMachine, v)
			c.printTable(ofMachine)
			c.printTable(c.runsTable(v))
		},
		"showExplanation": func() {
			c.showExplanation(&cronexpr.Explanation{Next: []time.Time{c.now()}}, "America/Argentina/Buenos_Aires", nil)
		},
		"showHealthChecks":    func(v *api.Health) { c.showHealthChecks(v, "NODE", ": ") },
		"showSaltStatesOfRun": func(v api.SaltStates) { c.showSaltStatesOfRun(t.Context(), answering(v), "run") },
		"targetTable":         func(v *api.JobTargets) { c.printTable(targetTable(v)) },
		"testChannel":         func(v api.ChannelTested) { c.testChannel(t.Context(), answering(v), []string{"ops"}) },

		"showActions":             c.showActions,
		"showFailedChecks":        c.showFailedChecks,
		"showFailureGroups":       c.showFailureGroups,
		"showFleet":               c.showFleet,
		"showJobs":                c.showJobs,
		"showMachineRanking":      c.showMachineRanking,
		"showMachines":            c.showMachines,
		"showMaintenanceWindows":  c.showMaintenanceWindows,
		"showMembers":             c.showMembers,
		"showNewestFindings":      c.showNewestFindings,
		"showNotifications":       c.showNotifications,
		"showPlannedStarts":       c.showPlannedStarts,
		"showRecentNotifications": c.showRecentNotifications,
		"showResources":           c.showResources,
		"showSaltStates":          c.showSaltStates,
		"showScheduleCollisions":  c.showScheduleCollisions,
		"showShadowFindings":      c.showShadowFindings,
		"showSkippedSection":      c.showSkippedSection,
		"showSkips":               c.showSkips,
		"showSkipsWithJobColumn":  c.showSkipsWithJobColumn,
		"showTokens":              c.showTokens,
		"showUpcomingStarts":      c.showUpcomingStarts,
	}
}

// findTableBuilders returns the functions in spctl's source that have a table literal, once for each literal.
func findTableBuilders(t *testing.T) (names []string) {
	paths, _ := filepath.Glob("*.go")
	for _, path := range slices.DeleteFunc(paths, func(p string) bool { return strings.HasSuffix(p, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok {
				for node := range ast.Preorder(fn.Body) {
					if literal, ok := node.(*ast.CompositeLit); ok && types.ExprString(literal.Type) == "term.Table" {
						names = append(names, fn.Name.Name)
					}
				}
			}
		}
	}
	return names
}

// fillValue sets all of v's exported strings and numbers, and gives each slice two elements.
func fillValue(v reflect.Value, nextText func() string, depth int) {
	switch kind := v.Kind(); {
	case !v.CanSet() || depth == 0:
	case kind == reflect.String:
		v.SetString(nextText())
	case v.CanInt():
		v.SetInt(2)
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillValue(v.Elem(), nextText, depth-1)
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fillValue(v.Index(0), nextText, depth-1)
		fillValue(v.Index(1), nextText, depth-1)
	case kind == reflect.Struct:
		for _, field := range v.Fields() {
			fillValue(field, nextText, depth)
		}
	}
}

// printFilledTable prints a table whose texts are numbered with textFormat. A width of 0 means a pipe.
func printFilledTable(t *testing.T, builder, textFormat string, width int) string {
	var out, errs strings.Builder
	c := &cli{format: formatTable, color: "never",
		out: &out, errOut: &errs, stdoutTTY: width > 0, termWidth: width,
		now: apitest.New().Now, dial: dialTestServer, getenv: func(string) string { return "" }}
	printer := reflect.ValueOf(tablePrinters(t, c)[builder])
	if !printer.IsValid() {
		t.Fatalf("add %s to tablePrinters", builder)
	}

	count := 0
	var args []reflect.Value
	for argType := range printer.Type().Ins() {
		arg := reflect.New(argType).Elem()
		fillValue(arg, func() string { count++; return fmt.Sprintf(textFormat, count) }, 5)
		args = append(args, arg)
	}
	printer.Call(args)
	return out.String()
}

func TestEveryTableFitsTerminalWithWholeValues(t *testing.T) {
	texts := []struct{ name, format string }{
		{"short", "v%d"},
		{"differ in the middle", "postgres-replica.rack-%03d.frankfurt.prod.example.com"},
		{"differ at the end", "nightly-export-of-orders-%03d"},
		{"wide characters", "夜間バックアップ・東京-%03d"},
		{"sentence", "the disk of volume %d is full and so nothing at all could be written"},
	}
	builders := findTableBuilders(t)
	if want := len(tablePrinters(t, nil)); len(builders) != want {
		t.Errorf("the source has %d tables, but tablePrinters has %d", len(builders), want)
	}

	for _, builder := range builders {
		for _, text := range texts {
			t.Run(builder+"/"+text.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					piped := printFilledTable(t, builder, text.format, 0)
					if strings.Count(piped, "\n") < 2 {
						t.Fatalf("no table was printed: %q", piped)
					}

					for _, width := range []int{70, 80, 120} {
						assertFittedFrom(t, printFilledTable(t, builder, text.format, width), piped, width)
					}
				})
			})
		}
	}
}

// assertFittedFrom checks that screen fits the width, has only whole words of piped, and loses no value silently.
func assertFittedFrom(t *testing.T, screen, piped string, width int) {
	t.Helper()
	split := func(s string) []string {
		return strings.FieldsFunc(strings.ToLower(s), func(r rune) bool { return strings.ContainsRune(" \n,:", r) })
	}
	const notice = "(-o wide also shows "
	pipedWords := split(piped)
	for line := range strings.SplitSeq(screen, "\n") {
		canBreak := len(strings.Fields(strings.TrimRight(line, "·—"))) > 1
		if term.Width(line) > width && canBreak {
			t.Fatalf("%q is wider than %d columns in:\n%s", line, width, screen)
		}
		for _, word := range split(line) {
			if strings.ContainsAny(word, "…0123456789") && !slices.Contains(pipedWords, word) {
				t.Fatalf("%q is no whole value in:\n%s", word, screen)
			}
		}
	}

	screenWords := split(screen)
	for _, word := range pipedWords {
		isValue := strings.ContainsAny(word, "0123456789")
		if isValue && !slices.Contains(screenWords, word) && !strings.Contains(screen, notice) {
			t.Fatalf("%q is missing without a notice in:\n%s", word, screen)
		}
	}
}

func TestTableDropsColumnBeforeItWrapsCell(t *testing.T) {
	const notice = "(-o wide also shows GROUP)\n"
	for width, want := range map[int]string{
		40: "JOB   GROUP  SCHEDULE\ndump  db     every 10 min on working day\n",
		39: "JOB   SCHEDULE\ndump  every 10 min on working day\n" + notice,
		28: "JOB   SCHEDULE\ndump  every 10 min on\n      working day\n" + notice,
	} {
		var out strings.Builder
		c := &cli{out: &out, termWidth: width, color: "never"}
		jobs := &term.Table{Header: []string{"JOB", "GROUP", "SCHEDULE"}, OptionalColumns: []string{"GROUP"}}
		jobs.AddRow("dump", "db", "every 10 min on working day")

		c.printTable(jobs)

		if out.String() != want {
			t.Errorf("width %d: got\n%swant\n%s", width, &out, want)
		}
	}
}
