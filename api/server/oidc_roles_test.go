package server

import (
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestRolesClaimMayBeAnObject(t *testing.T) {
	const claim = "urn:zitadel:iam:org:project:roles"
	claims := map[string]any{claim: map[string]any{"sre": map[string]any{"1234": "example.org"}}}

	role, _ := roleForGroups(map[string]string{"sre": "admin"}, claimStrings(findClaim(claims, claim)))

	if role != model.RoleAdmin {
		t.Errorf("role = %s, want admin", role)
	}
}

func TestRoleForGroups(t *testing.T) {
	roles := map[string]string{
		"*": "viewer", "db": "operator:db", "web": "operator:web,cdn", "ops": "operator", "sre": "admin",
	}
	for _, test := range []struct {
		groups []string
		role   model.Role
		jobs   []string
	}{
		{nil, model.RoleViewer, nil},
		{[]string{"strangers"}, model.RoleViewer, nil},
		{[]string{"web", "db"}, model.RoleOperator, []string{"cdn", "db", "web"}},
		{[]string{"web", "ops", "db"}, model.RoleOperator, nil},
		{[]string{"web", "sre"}, model.RoleAdmin, nil},
	} {
		if role, jobs := roleForGroups(roles, test.groups); role != test.role || !slices.Equal(jobs, test.jobs) {
			t.Errorf("groups %v: unexpected role %s or jobs %v", test.groups, role, jobs)
		}
	}
	if role, _ := roleForGroups(map[string]string{"ops": "operator"}, []string{"staff"}); role != 0 {
		t.Errorf("role without a matching group = %s, want none", role)
	}
}
