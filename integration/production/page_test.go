//go:build system

package production

import (
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	testrig "github.com/syscollective/saltpeter/integration/rig"
)

const (
	productionPage = "production.md"
	upgradePage    = "upgrade.md"
	recoveryPage   = "recovery.md"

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

// tryToFollow runs all blocks of a section, even after one has failed. It returns the last output.
func (r *rig) tryToFollow(page, title string) (out string, err error) {
	for _, block := range r.blocksOf(page, title) {
		var blockErr error
		out, blockErr = r.pasteOnItsHosts(block)
		err = errors.Join(err, blockErr)
	}
	return out, err
}

// followInVain is like follow, but some command must fail.
func (r *rig) followInVain(page, title string) {
	r.Helper()
	r.logStep("%s: %s, which must fail", page, title)
	if out, err := r.tryToFollow(page, title); err == nil {
		r.Errorf("%q has succeeded: %s", title, out)
	}
}

func (r *rig) blocksOf(page, title string) []string {
	sections := r.readSections(page)
	i := slices.IndexFunc(sections, func(s section) bool { return s.title == title })
	if i < 0 || len(sections[i].blocks) == 0 {
		r.Fatalf("%s has no commands under %q", page, title)
	}
	return sections[i].blocks
}

// pasteOnItsHosts runs a block on the hosts that its first line names, or else on salt-1.
func (r *rig) pasteOnItsHosts(block string) (out string, err error) {
	firstLine, _, _ := strings.Cut(block, "\n")
	hosts, ok := strings.CutPrefix(firstLine, "# on ")
	if !ok {
		hosts = "salt-1"
	}
	for _, host := range without(strings.Split(hosts, ", "), r.dead...) {
		var hostErr error
		out, hostErr = r.paste(host, block)
		err = errors.Join(err, hostErr)
	}
	return out, err
}

// paste runs a block as a person's shell does, and answers its questions with yes. A block that hangs ends the scene.
func (r *rig) paste(host, block string) (string, error) {
	block = strings.NewReplacer("saltpeter recover", "saltpeter recover -y", "apt install ./", "apt install -y ./",
		"restore FILE", "restore -y saltpeter.backup").Replace(block)
	began := time.Now()
	out, err := execute(2*maxWait, "./hosts", "on", host, testrig.AsPasted(block))
	if time.Since(began) >= 2*maxWait {
		r.Fatalf("a block hangs: %v", err)
	}
	return out, err
}

const waitForThree = "spctl cluster wait --voters 3"

// checkUnchanged returns a function that checks that some files of a host are as they are now.
func (r *rig) checkUnchanged(host, files string) (check func()) {
	before := r.run(host, "sha256sum "+files)
	return func() {
		r.Helper()
		if after := r.run(host, "sha256sum "+files); after != before {
			r.Errorf("files on %s have changed from\n%s\nto\n%s", host, before, after)
		}
	}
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
