package crontab

import (
	"bytes"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/syscollective/saltpeter/config"
)

// EncodeYAML encodes jobs as a configuration file. It quotes strings that a YAML parser would otherwise read as another
// type.
func EncodeYAML(jobs []Job) ([]byte, error) {
	var out bytes.Buffer
	for i := range jobs {
		if i > 0 {
			out.WriteByte('\n')
		}

		// Encode each job separately, so that a blank line can go between jobs.
		key := stringNode(jobs[i].Name)
		key.HeadComment = jobs[i].yamlComment()
		enc := yaml.NewEncoder(&out)
		enc.SetIndent(2)
		document := &yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{key, jobs[i].yamlNode()}}
		if err := enc.Encode(document); err != nil {
			return nil, fmt.Errorf("write job %s as YAML: %w", jobs[i].Name, err)
		}
		if err := enc.Close(); err != nil {
			return nil, fmt.Errorf("write job %s as YAML: %w", jobs[i].Name, err)
		}
	}
	return out.Bytes(), nil
}

// RemoveInvalidJobs returns the jobs that the configuration accepts, and a note for each of the others.
func RemoveInvalidJobs(jobs []Job) (valid []Job, notes []Note) {
	for _, job := range jobs {
		err := job.validate()
		if err == nil {
			valid = append(valid, job)
			continue
		}
		note := Note{Source: job.Origins[0], Skipped: true, Text: "would be an invalid job: " + err.Error()}
		if job.entry != nil {
			note.Source = job.entry.source.Name
			note.Line = job.entry.line
		}
		notes = append(notes, note)
	}
	return valid, notes
}

// validate returns the first error that the configuration finds in the job.
func (j *Job) validate() error {
	text, err := EncodeYAML([]Job{*j})
	if err != nil {
		return err
	}
	for _, p := range config.Parse([]config.File{{Name: "job.yaml", Data: text}}).CheckWithoutCluster().Diagnostics {
		if p.Level == config.LevelError {
			return fmt.Errorf("%s: %s", p.Path, p.Message)
		}
	}
	return nil
}

// yamlComment returns the comment to write above the converted job. It gives the job's location in the crontab,
// followed by the original comments. Comments that became the job's description are omitted.
func (j *Job) yamlComment() string {
	from := j.Origins[0]
	if n := len(j.Origins) - 1; n > 0 {
		from += fmt.Sprintf(" and %d more", n)
	}
	lines := append([]string{"from " + from}, j.Comment...)
	return "# " + strings.Join(lines, "\n# ")
}

func (j *Job) yamlNode() *yaml.Node {
	mapping := &yaml.Node{Kind: yaml.MappingNode}
	add := func(key string, v *yaml.Node) { mapping.Content = append(mapping.Content, stringNode(key), v) }
	addIfSet := func(key, value string) {
		if value != "" {
			add(key, stringNode(value))
		}
	}

	addIfSet("description", j.Description)
	schedule := &yaml.Node{Kind: yaml.SequenceNode}
	for _, expr := range append([]string{j.Schedule}, j.MoreSchedules...) {
		node := stringNode(expr)
		node.Style = yaml.SingleQuotedStyle
		schedule.Content = append(schedule.Content, node)
	}
	if len(j.MoreSchedules) == 0 {
		schedule = schedule.Content[0]
	}
	add("schedule", schedule)
	addIfSet("every", j.Every)
	addIfSet("except", j.Except)
	addIfSet("day_match", j.DayMatch)
	addIfSet("splay", j.Splay)
	addIfSet("timezone", j.Timezone)

	if len(j.Machines) == 1 {
		add("targets", stringNode(j.Machines[0]))
		addIfSet("target_type", j.TargetType)
	} else {
		list := &yaml.Node{Kind: yaml.SequenceNode}
		for _, machine := range j.Machines {
			list.Content = append(list.Content, stringNode(machine))
		}
		add("targets", list)
		add("target_type", stringNode("list"))
	}

	if j.Function != "" {
		add("function", stringNode(j.Function))
	} else {
		command := stringNode(j.Command)
		if strings.Contains(j.Command, "\n") {
			command.Style = yaml.LiteralStyle
		}
		add("command", command)
	}
	addIfSet("user", j.User)
	addIfSet("cwd", j.Cwd)
	if len(j.Env) > 0 {
		env := &yaml.Node{Kind: yaml.MappingNode}
		for _, v := range j.Env {
			env.Content = append(env.Content, stringNode(v.Name), stringNode(v.Value))
		}
		add("env", env)
	}

	addIfSet("overlap", j.Overlap)
	timeout := &yaml.Node{Kind: yaml.ScalarNode, Value: "0", LineComment: "# no limit, as before the import"}
	if j.Timeout != "" {
		timeout = stringNode(j.Timeout)
	}
	add("timeout", timeout)
	return mapping
}

func stringNode(s string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s}
}
