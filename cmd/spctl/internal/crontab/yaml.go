package crontab

import (
	"bytes"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"
)

// YAML writes jobs as a configuration file. Every text is quoted where YAML would read it as something else.
func YAML(jobs []Job) ([]byte, error) {
	var out bytes.Buffer
	for i := range jobs {
		if i > 0 {
			out.WriteByte('\n')
		}
		key := text(jobs[i].Name)
		key.HeadComment = jobs[i].remarks()
		enc := yaml.NewEncoder(&out)
		enc.SetIndent(2)
		if err := enc.Encode(&yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{key, jobs[i].node()}}); err != nil {
			return nil, fmt.Errorf("write job %s as YAML: %w", jobs[i].Name, err)
		}
		if err := enc.Close(); err != nil {
			return nil, fmt.Errorf("write job %s as YAML: %w", jobs[i].Name, err)
		}
	}
	return out.Bytes(), nil
}

// remarks is the comment above a job: what stood above its line, and where that was.
func (j *Job) remarks() string {
	from := j.From[0]
	if n := len(j.From) - 1; n > 0 {
		from += fmt.Sprintf(" and %d more", n)
	}
	lines := append([]string{"from " + from}, j.Comment...)
	return "# " + strings.Join(lines, "\n# ")
}

func (j *Job) node() *yaml.Node {
	m := &yaml.Node{Kind: yaml.MappingNode}
	add := func(key string, v *yaml.Node) { m.Content = append(m.Content, text(key), v) }
	maybe := func(key, value string) {
		if value != "" {
			add(key, text(value))
		}
	}
	quoted := func(s string) *yaml.Node { n := text(s); n.Style = yaml.SingleQuotedStyle; return n }
	add("schedule", quoted(j.Schedule))
	maybe("every", j.Every)
	maybe("day_match", j.DayMatch)
	maybe("splay", j.Splay)
	maybe("timezone", j.Timezone)
	if len(j.Machines) == 1 {
		add("targets", text(j.Machines[0]))
	} else {
		list := &yaml.Node{Kind: yaml.SequenceNode}
		for _, machine := range j.Machines {
			list.Content = append(list.Content, text(machine))
		}
		add("targets", list)
		add("target_type", text("list"))
	}
	command := text(j.Command)
	if strings.Contains(j.Command, "\n") {
		command.Style = yaml.LiteralStyle
	}
	add("command", command)
	maybe("user", j.User)
	maybe("cwd", j.Cwd)
	if len(j.Env) > 0 {
		env := &yaml.Node{Kind: yaml.MappingNode}
		for _, v := range j.Env {
			env.Content = append(env.Content, text(v.Name), text(v.Value))
		}
		add("env", env)
	}
	add("timeout", &yaml.Node{Kind: yaml.ScalarNode, Value: "0", LineComment: "# no limit, as before"})
	return m
}

func text(s string) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s} }
