package ui

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestSplitLinks(t *testing.T) {
	// Each case marks its links with ⟦ and ⟧.
	for _, want := range []string{
		"",
		"no link",
		"⟦https://a.example⟧",
		"See ⟦http://wiki/a?b=c&d=e#f⟧.",
		"⟦HTTPS://A.EXAMPLE/x⟧, ⟦https://b.example/⟧!?\n⟦https://c.example:8443⟧:",
		"(see ⟦https://a.example/x⟧).",
		"(⟦https://a.example/Cron_(software)⟧)",
		"[⟦https://a.example⟧](⟦https://b.example⟧)",
		"⟦http://[2001:db8::1]:80/a[0]⟧",
		`<⟦https://a.example⟧> "⟦https://b.example⟧" '⟦https://c.example/it's⟧' **⟦https://d.example⟧**`,
		"`⟦https://a.example⟧` “⟦https://b.example/Übersicht⟧” ⟦https://c.example⟧…",
		"手順は⟦https://a.example/手順⟧。次",
		"<⟦https://a.example/x⟧|runbook> [⟦https://b.example⟧|wiki] |⟦https://c.example/x⟧|",
		"⟦https://a.example/explore?q={a}|b⟧",
		"runbook:⟦https://a.example/100%⟧",
		"⟦https://a.example/?next=https://b.example⟧",
		"https:// https://. http:///path https://:80 https://) http://a:port",
		"ftp://a.example git+https://a.example xhttp://a.example mailto:a@b.example www.a.example",
		"javascript:alert(1) javascript://a.example/%0Aalert(1) view://a.example/https://b.example",
	} {
		var got strings.Builder
		for _, segment := range splitLinks(strings.NewReplacer("⟦", "", "⟧", "").Replace(want)) {
			if segment.IsLink {
				got.WriteString("⟦" + segment.Text + "⟧")
			} else {
				got.WriteString(segment.Text)
			}
		}
		if got.String() != want {
			t.Errorf("got %s, want %s", &got, want)
		}
	}
}

func TestDescriptionIsShownAndFound(t *testing.T) {
	f := newSampleFleet()
	f.AddJob("payroll", func(j *model.JobStatus) {
		j.Job.Description = "Pays <b>salaries</b>\nOwner: Treasury (https://wiki.example/pay?a=1&b=2)."
	})
	h := newHandler(t, f)
	const firstLine = "Pays &lt;b&gt;salaries&lt;/b&gt;"
	const link = "https://wiki.example/pay?a=1&amp;b=2"
	assertPageContains(t, h, "/ui/jobs/payroll",
		firstLine+"\nOwner: Treasury (<a href=\""+link+`" rel="noreferrer">`+link+"</a>).</p>")
	assertPageContains(t, h, "/ui/jobs?q=treasury", "1 job found", firstLine)
	assertPageContains(t, h, "/ui/goto?q=payroll+treasury", `href="/ui/jobs/payroll"`, firstLine)
}
