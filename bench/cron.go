package main

import (
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
)

const cronBudgetNanos = 100

// measureCron runs the Go benchmark of package cronexpr and reports the time and allocations for each kind of schedule.
// It uses the fastest of several short runs, because other load on the host can only slow a run down.
func measureCron(ctx context.Context, b *bench) error {
	cmd := exec.CommandContext(ctx, "go", "test", "-run", "^$", "-bench", "^BenchmarkNextUnix$",
		"-benchmem", "-benchtime", "20ms", "-count", "9",
		"github.com/syscollective/saltpeter/internal/cronexpr")
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("run the benchmark: %w\n%s", err, out)
	}
	var names []string
	fastest := map[string]float64{}
	allocations := map[string]string{}
	for line := range strings.Lines(string(out)) {
		fields := strings.Fields(line)
		if len(fields) < 8 || !strings.HasPrefix(fields[0], "Benchmark") || fields[3] != "ns/op" {
			continue
		}
		ns, err := strconv.ParseFloat(fields[2], 64)
		if err != nil {
			return fmt.Errorf("read %q: %w", line, err)
		}
		_, name, _ := strings.Cut(fields[0], "/")
		if previous, seen := fastest[name]; !seen {
			names = append(names, name)
			fastest[name] = ns
			allocations[name] = fields[6]
		} else {
			fastest[name] = min(previous, ns)
		}
	}
	if len(names) == 0 {
		return fmt.Errorf("no benchmark results in:\n%s", out)
	}
	for _, name := range names {
		b.table.add(row{label: name, value: fmt.Sprintf("%.0f ns, %s allocations", fastest[name], allocations[name]),
			budget: "≤ 100 ns, 0", withinBudget: fastest[name] <= cronBudgetNanos && allocations[name] == "0"})
	}
	return nil
}
