//go:build system

package production

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

const (
	productionPage = "production.md"
	upgradePage    = "upgrade.md"

	previewSection = "For each pull request"
	deploySection  = "After each merge"

	// asAdmin begins a script for the host ci, whose spctl then goes through the balancer.
	asAdmin = ". ./ci.env; export SPCTL_TOKEN_FILE=deploy.token\n"
)

// section is the part of a page between one heading and the next, of any level.
type section struct {
	title  string
	blocks []string
}

func (r *rig) readSections(page string) []section {
	text, err := os.ReadFile("../../docs/" + page)
	r.must(err)
	var sections []section
	for i, part := range strings.Split(string(text), "```") {
		if isCode := i%2 == 1; isCode {
			last := &sections[len(sections)-1]
			last.blocks = append(last.blocks, strings.TrimSpace(part))
			continue
		}
		for line := range strings.Lines(part) {
			if strings.HasPrefix(line, "#") {
				sections = append(sections, section{title: strings.Trim(line, "# \n")})
			}
		}
	}
	return sections
}

// followProductionPage runs all of the page's steps, with HAProxy as the balancer.
func (r *rig) followProductionPage() {
	r.Helper()
	for _, s := range r.readSections(productionPage) {
		switch {
		case s.title == "Later":
			return
		case s.title == "nginx", len(s.blocks) == 0:
		case s.title == previewSection && !r.hasStrictFlag(): // such programs also refuse a viewer's preview
		default:
			r.follow(productionPage, s.title)
		}
	}
}

// follow runs the commands of a section, and ends the scene if one fails.
func (r *rig) follow(page, title string) {
	r.Helper()
	r.logStep("%s: %s", page, title)
	_, err := r.tryToFollow(page, title)
	r.must(err)
}

// tryToFollow runs each block of a section on the hosts that its first line names. It returns the last output.
func (r *rig) tryToFollow(page, title string) (out string, err error) {
	sections := r.readSections(page)
	i := slices.IndexFunc(sections, func(s section) bool { return s.title == title })
	if i < 0 || len(sections[i].blocks) == 0 {
		r.Fatalf("%s has no commands under %q", page, title)
	}
	for _, block := range sections[i].blocks {
		firstLine, script, _ := strings.Cut(block, "\n")
		hosts, ok := strings.CutPrefix(firstLine, "# on ")
		if !ok {
			r.Fatalf("%s: this block doesn't name its hosts:\n%s", page, block)
		}
		if strings.Contains(script, " --strict") && !r.hasStrictFlag() {
			script = strings.ReplaceAll(script, " --strict", "")
		}
		for host := range strings.SplitSeq(hosts, ", ") {
			if out, err = r.try(host, script); err != nil {
				return out, fmt.Errorf("%s: %w", title, err)
			}
		}
	}
	return out, nil
}

// hasStrictFlag reports whether the installed spctl knows --strict. Older programs run without the flag, so that they
// get through the setup. The scene "push" then shows what they accept.
func (r *rig) hasStrictFlag() bool {
	return strings.Contains(r.run("ci", "spctl config push --help"), "--strict")
}

// deployJobs adds a file to the repository, and deploys it as CI does. It returns a function that removes the file.
func (r *rig) deployJobs(name, text string) (remove func()) {
	r.Helper()
	path := "/root/fleet/jobs/" + name + ".yaml"
	r.writeFile("ci", path, text)
	_, err := r.tryToFollow(productionPage, deploySection)
	r.must(err)
	r.run("ci", "cd fleet; git add jobs; git commit --allow-empty -m 'Add jobs'")
	return func() {
		r.run("ci", asAdmin+"rm "+path+"; git -C fleet commit -am 'Remove jobs'; spctl config push -y fleet/jobs")
	}
}
