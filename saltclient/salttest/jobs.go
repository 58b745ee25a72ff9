package salttest

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
)

// Job is a Salt job that one minion runs.
type Job struct {
	*saltclient.Publication
	Minion string
	// Wrappers lists the wrappers that the job's command starts on this minion.
	Wrappers []WrapperStart
	// RenewalStep is nil, unless the job changes the minion's copies. Call it through [Fleet.UpdateMinion].
	RenewalStep func(*Minion) saltclient.Return
	// Reply sends the job's result to the master. Don't call it from the function given to [Fleet.OnJob].
	Reply func(saltclient.Return)
}

// WrapperStart holds the flags of one wrapper. A standby wrapper has no Launch.
type WrapperStart struct {
	Launch, Token, Place string
	URLs                 []string
	Window, Spread       time.Duration
}

// OnJob is like [Fleet.OnExecute], for jobs that take time. It replaces that function.
func (f *Fleet) OnJob(run func(Job)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.runJob = run
}

// ForgetJobsBefore drops the records of old jobs, as Salt's job cache does.
func (f *Fleet) ForgetJobsBefore(cutoff time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	first := model.LaunchIDAt(cutoff)
	for id := range f.executions {
		if id >= first {
			continue
		}
		delete(f.executions, id)
		for _, returns := range f.returns {
			delete(returns, id)
		}
	}
}

// newJob returns the job that a minion makes of a publication. f.mu must be held.
func (f *Fleet) newJob(id, master string, p *saltclient.Publication) Job {
	wrappers, declined := f.renderWrapperStarts(id, master, p)
	answer := f.printedAnswer(id, master, p)
	reply := func(ret saltclient.Return) {
		ret.Stdout = answer + ret.Stdout
		if declined != "" {
			ret.Code = 1
			ret.Stdout += declined
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		f.sendReturn(id, master, p.ID, ret)
	}
	return Job{Publication: p, Minion: id, Wrappers: wrappers, RenewalStep: f.findRenewalStep(master, p), Reply: reply}
}

// printedAnswer returns the output of a job that asks whether the minion matches, or else "".
func (f *Fleet) printedAnswer(id, master string, p *saltclient.Publication) string {
	if terms, ok := stringList(p.Kwargs["tgt"]); ok && p.Function == "match.compound" {
		question := saltclient.TargetExpression{Type: "compound", Text: terms}
		return strconv.FormatBool(f.matchesMinionLocalData(id, master, question))
	}
	return ""
}

var (
	flagPattern = regexp.MustCompile(` --(id|token|urls|place|window|spread) '?([^' {]+)`)
	// bundlePartPattern matches the launches of a bundle that share a condition. It captures their table by minion,
	// and the condition's terms.
	bundlePartPattern = regexp.MustCompile(
		`{% set mine = {(.*?)}\.get.*?{% if mine %}(?:{% if salt\['match\.compound'\]\(\[(.*?)\]\) %})?(.*?){{ mine }}`)
	// bundleRefusalsPattern captures the texts that a bundle's script prints for a mismatch and for a broken pillar.
	bundleRefusalsPattern = regexp.MustCompile(`-\) own= text="(.*?)";; =\) own= text="(.*?)";;`)
)

// renderWrapperStarts does what a minion and its shell do with a command that starts wrappers. declined has a line for
// each launch of a bundle whose targets the minion doesn't match.
func (f *Fleet) renderWrapperStarts(
	id, master string, p *saltclient.Publication,
) (wrappers []WrapperStart, declined string) {
	command, _ := p.Kwargs["cmd"].(string)
	flags := map[string]string{}
	for _, match := range flagPattern.FindAllStringSubmatch(command, -1) {
		flags[match[1]] = match[2]
	}
	if flags["urls"] == "" {
		return nil, ""
	}
	start := WrapperStart{
		Launch: flags["id"], Token: flags["token"], Place: flags["place"], URLs: strings.Split(flags["urls"], ","),
	}
	start.Window, _ = time.ParseDuration(flags["window"])
	start.Spread, _ = time.ParseDuration(flags["spread"])
	refusals := bundleRefusalsPattern.FindStringSubmatch(command)
	if refusals == nil {
		return []WrapperStart{start}, ""
	}

	for _, part := range bundlePartPattern.FindAllStringSubmatch(command, -1) {
		_, launches, _ := strings.Cut(part[1], strconv.Quote(id)+`: "`)
		launches, _, _ = strings.Cut(launches, `"`)
		refusal := ""
		if part[2] != "" && !f.matchesMinionLocalData(id, master, compoundOfLiterals(part[2])) {
			refusal = refusals[1]
			if strings.Contains(part[3], "{% elif") && f.minions[id].pillarFor(master)["_errors"] != "" {
				refusal = refusals[2]
			}
		}
		for launch := range strings.FieldsSeq(launches) {
			start.Launch, start.Token, _ = strings.Cut(launch, ":")
			if refusal == "" {
				wrappers = append(wrappers, start)
			} else {
				declined += fmt.Sprintf("%s 125 %s\n", start.Launch, refusal)
			}
		}
	}
	return wrappers, declined
}

// compoundOfLiterals parses the terms of a compound expression from a list of Jinja strings, without its brackets.
func compoundOfLiterals(list string) saltclient.TargetExpression {
	e := saltclient.TargetExpression{Type: "compound"}
	for literal := range strings.SplitSeq(list, ", ") {
		term, _ := strconv.Unquote(literal)
		e.Text = append(e.Text, term)
	}
	return e
}
