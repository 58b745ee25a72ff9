package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/bounded"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// maxImportBytes limits how much spctl reads from a file of Salt schedules, or from a program that collects
// schedules or crontabs.
const maxImportBytes = 256 << 20

// callMinions calls a Salt function on the minions that --minions selects. function is the function's name followed by
// its arguments. It returns each minion's response, and records the minions that did not respond in f.unresponsive.
func (f *importFlags) callMinions(ctx context.Context, function ...string) (map[string]json.RawMessage, error) {
	target := compoundExpression(f.minions)
	var responses map[string]json.RawMessage // raw JSON preserves the order of keys
	args := append([]string{"--static", "--hide-timeout", "-C", target}, function...)
	output, err := f.runSalt(ctx, &responses, args...)
	if err != nil {
		return nil, err
	}
	if len(responses) == 0 {
		return nil, notFoundErrorf("no minion answered for %q: %.300s", f.minions, output)
	}

	// With --static, Salt silently omits minions that are down, so ask which minions match.
	var matched []string
	if output, err = f.runSalt(ctx, &matched, "--preview-target", "-C", target); err != nil {
		return nil, err
	}
	if len(matched) == 0 {
		return nil, model.Errorf(model.CodeUnavailable, "ask Salt which minions match %q: %.300s",
			f.minions, output)
	}
	for _, minion := range matched {
		if _, responded := responses[minion]; !responded {
			f.unresponsive = append(f.unresponsive, minion)
		}
	}
	slices.Sort(f.unresponsive)
	return responses, nil
}

// runSalt runs the salt command and decodes its JSON output into result. It also returns the output as text, for error
// messages.
func (f *importFlags) runSalt(ctx context.Context, result any, args ...string) (output string, err error) {
	args = append([]string{"--out=json"}, args...)
	if f.saltConfig != "" {
		args = append([]string{"-c", f.saltConfig}, args...)
	}

	var stderr bounded.TailBuffer
	cmd := exec.CommandContext(ctx, "salt", args...)
	cmd.Stderr = &stderr
	out, err := bounded.Output(cmd, maxImportBytes)
	if errors.Is(err, bounded.ErrTooLarge) {
		return "", usageErrorf("ask Salt: %v", err).WithHint("import fewer minions at a time")
	}
	// If there is output, ignore the exit status. Salt also fails when only some of the minions do.
	if err != nil && len(out) == 0 {
		return "", saltCommandError(err, strings.TrimSpace(stderr.String()))
	}

	_ = json.Unmarshal(out, result) // if out is not JSON, result stays empty, and the caller reports the output
	return strings.TrimSpace(string(out) + stderr.String()), nil
}

// saltCommandError explains why the salt command failed without output.
func saltCommandError(err error, stderr string) error {
	const alternative = "; or fetch the files yourself and pass them as arguments"
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return model.Errorf(model.CodeUnavailable, "ask Salt: %v", err).
			WithHint("--minions needs the salt command, so run it on a Salt master" + alternative)
	// The salt command reports this cause only as text.
	case strings.Contains(stderr, "master is not responding"), strings.Contains(stderr, "Is master running?"):
		return model.Errorf(model.CodeUnavailable, "ask Salt: the master is not responding").
			WithHint("check that salt-master is running" + alternative)
	}

	if strings.Contains(stderr, `  File "`) { // a Python traceback ends with its cause
		stderr = stderr[strings.LastIndexByte(stderr, '\n')+1:]
	}
	return model.Errorf(model.CodeUnavailable, "ask Salt: %v: %.300s", err, stderr).
		WithHint("check that salt '*' test.ping works for this user" + alternative)
}

// compoundExpression converts comma-separated globs to a Salt compound target: "web-*,db-*" becomes "web-* or db-*". It
// returns other targets unchanged.
func compoundExpression(targets string) string {
	// A space or "@" marks a compound target, such as "L@a,b". A comma inside brackets is part of its glob.
	if strings.ContainsAny(targets, " @[") {
		return targets
	}
	return strings.Join(strings.FieldsFunc(targets, func(r rune) bool { return r == ',' }), " or ")
}

// reportUnresponsiveMinions lists the minions that were left out of an import because they did not respond. kind says
// what was imported, such as "crontabs".
func (c *cli) reportUnresponsiveMinions(f *importFlags, kind string) {
	if len(f.unresponsive) > 0 {
		c.printLabeled(term.Red, "left out:", fmt.Sprintf("the %s of %s, which did not answer: %s",
			kind, units.FormatCount(len(f.unresponsive), "minion"), strings.Join(f.unresponsive, ", ")))
	}
}
