//go:build system

package production

import (
	"fmt"
	"strings"
)

const publicURL = "https://saltpeter.example.org"

func pushFromCI(r *rig) {
	const good = "purge: {schedule: never, targets: web-1, command: record, user: nobody, cwd: /}"
	const reset = "git -C fleet reset --hard; git -C fleet clean -fd\n"
	both := []string{previewSection, deploySection}
	add := func(file, text string) string { return fmt.Sprintf("echo '%s' > fleet/jobs/%s", text, file) }
	for _, bad := range []struct {
		edit      string
		culprit   string // the refusal must name it
		refusedBy []string
	}{
		{add("purge.yaml", strings.Replace(good, "user", "usr", 1)), "usr", both},
		{add("purge.yaml", strings.Replace(good, "schedule", "shedule", 1)), "shedule", both},
		{add("purge.yml", good), "purge.yml", both},
		{"rm fleet/jobs/saltpeter.yaml", "saltpeter.yaml", []string{deploySection}},
	} {
		r.run("ci", bad.edit)

		for _, step := range bad.refusedBy {
			_, err := r.tryToFollow(productionPage, step)
			if err == nil || !strings.Contains(err.Error(), bad.culprit) {
				r.Errorf("after %q, the step %q must fail and name %s; its error: %v", bad.edit, step, bad.culprit, err)
			}
		}

		r.checkManualStart("purge")
		if _, err := r.try("salt-1", "spctl jobs show saltpeter-backup"); err != nil {
			r.Errorf("after %q, the nightly backup is gone: %v", bad.edit, err)
		}
		r.run("ci", asAdmin+reset+"spctl config push -y fleet/jobs")
	}

	r.run("ci", add("purge.yaml", good))
	preview, err := r.tryToFollow(productionPage, previewSection)
	if err != nil || !strings.Contains(preview, "purge") {
		r.Errorf("the preview doesn't show the new job: %s\nerror: %v", preview, err)
	}
	r.checkManualStart("purge")
	defer r.deployJobs("purge", good)()

	r.checkManualStart("purge", "web-1")
	for _, e := range r.executionsOf("purge") {
		if e.user != "nobody" {
			r.Errorf("%s ran as %s, want nobody", e.run, e.user)
		}
	}
}

func replaceCertificate(r *rig) {
	checkSecrets := r.checkUnchanged("salt-1", "setup/*.pem setup/ca.key setup/*.token /etc/saltpeter{.key,-tls/*}")
	r.follow(productionPage, "2. Get a certificate")
	_, _ = r.tryToFollow(productionPage, "4. Create tokens") // they exist
	_, err := r.pasteOnItsHosts(r.blocksOf(productionPage, "3. Form the cluster")[0])
	r.must(err)
	r.run("salt-1", "mv setup/ca.key setup/away")
	r.followInVain(productionPage, "Issue it")
	r.run("salt-1", "mv setup/away setup/ca.key")
	r.run("salt-1", "cp setup/server.pem good.pem; openssl x509 <good.pem >setup/server.pem")
	r.followInVain(productionPage, "Install it")
	r.run("salt-1", "mv good.pem setup/server.pem")
	checkSecrets()

	r.renewCertificate()

	r.follow(productionPage, "Issue it")
	r.run("salt-1", "for host in salt-{1,2,3}; do scp -p setup/server.pem $host:/etc/saltpeter-tls/next.pem; done")
	r.run("ci", "sed -i s/server.pem/next.pem/ fleet/jobs/settings.yaml")
	defer r.run("ci", asAdmin+"git -C fleet reset --hard; spctl config push fleet/jobs")
	r.follow(productionPage, deploySection)

	r.waitForNewCertificate("salt-1:8888", "salt-2:8888", "salt-3:8888")
}

// renewCertificate replaces the certificate as the page says, and checks that every server uses it.
func (r *rig) renewCertificate() {
	r.follow(productionPage, "Issue it")
	r.follow(productionPage, "Install it")
	r.follow(productionPage, "Replace the certificate")

	r.waitForNewCertificate("lb:443", "salt-1:8888", "salt-2:8888", "salt-3:8888")
}

func (r *rig) waitForNewCertificate(addresses ...string) {
	r.Helper()
	for _, address := range addresses {
		r.runUntilOK("salt-1", "openssl s_client -connect "+address+" | openssl x509 | cmp - setup/server.crt")
	}
	r.checkBalancerServes()
}

func checkAlerts(r *rig) {
	r.runUntilOK("monitor", `promtool query instant http://localhost:9090 'sum(up{job="saltpeter"})' | grep '=> 3 '`)
	r.waitFor("the pager to get an alert", func() bool { return len(r.pagerAlerts("dump")) > 0 })
	r.waitForAlert("job_name=dump severity=warning")
	r.flushPages()
	if pages := r.pagesAbout("dump"); len(pages) != 1 {
		r.Errorf("%d pages about dump, want 1", len(pages))
	}

	links := []string{r.chatChanges("dump")[0].Link}
	for _, a := range r.pagerAlerts("dump") {
		if !strings.Contains(a.Annotations["summary"], "dump") {
			r.Errorf("the summary doesn't name the job: %+v", a)
		}
		links = append(links, a.GeneratorURL)
	}
	for _, link := range links {
		if !strings.HasPrefix(link, publicURL+"/") {
			r.Fatalf("a message links to %q, want a page at %s", link, publicURL)
		}
		r.checkPage(link, "db-2")
	}
}

// checkPage signs in through the balancer as a browser does, and checks that a web page contains a text.
func (r *rig) checkPage(url, want string) {
	r.Helper()
	const curl = "curl -fsSL --cacert setup/ca.pem -H 'Origin: " + publicURL + "' "
	r.run("salt-1", curl+"-c cookies -d token=$(cat setup/admin.token) "+publicURL+"/ui/login")
	if page := r.run("salt-1", curl+"-b cookies '"+url+"'"); !strings.Contains(page, want) {
		r.Errorf("%s doesn't show %q:\n%s", url, want, page)
	}
}
