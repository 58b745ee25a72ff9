package server

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/plain"
)

// mergeClaims calls decode to get additional OpenID claims, and adds them to the claims map. It does not overwrite
// existing claims. If decode fails, it adds nothing.
func mergeClaims(claims map[string]any, settings *saltpeter.OIDC, decode func(any) error) {
	extra := map[string]any{}
	if decode(&extra) != nil {
		return
	}
	// These two may be nested inside a claim that already exists, which the next loop would skip.
	for _, wanted := range []string{settings.GroupsClaim, settings.NameClaim} {
		if found := findClaim(extra, wanted); found != nil && findClaim(claims, wanted) == nil {
			claims[wanted] = found
		}
	}
	for key, value := range extra {
		if claims[key] == nil {
			claims[key] = value
		}
	}
}

// findClaim finds a claim by its name, or by a dotted path such as realm_access.roles. A name may itself contain dots.
func findClaim(claims map[string]any, name string) any {
	if found := claims[name]; found != nil {
		return found
	}
	for i := range len(name) {
		if name[i] != '.' {
			continue
		}
		if inner, ok := claims[name[:i]].(map[string]any); ok {
			if found := findClaim(inner, name[i+1:]); found != nil {
				return found
			}
		}
	}
	return nil
}

// checkGroupsNotOmitted returns an error if the OpenID provider left the user's groups out of the claims because there
// are too many. Microsoft Entra ID does this, and calls it an overage. name is the user's name, for the error message.
func checkGroupsNotOmitted(settings *saltpeter.OIDC, claims map[string]any, name string) error {
	distributed, _ := claims["_claim_names"].(map[string]any)
	hasGroups := settings.GroupsClaim == "groups" && fmt.Sprint(claims["hasgroups"]) == "true"
	withheld := distributed[settings.GroupsClaim] != nil || hasGroups
	if findClaim(claims, settings.GroupsClaim) != nil || !withheld {
		return nil
	}
	return saltpeter.Errorf(saltpeter.CodeForbidden,
		"the provider sent no groups of %s: there are too many to list", name).
		WithHint("in Entra ID, either let the token hold only the groups assigned to the application,\n" +
			"or use app roles, with groups_claim: roles in saltpeter_config")
}

// groupsHaveNoRoleError returns the sign-on error for a user whose groups grant no role. Often the OpenID provider just
// names the groups differently than the configuration does. The error therefore lists the names that the provider sent.
func groupsHaveNoRoleError(settings *saltpeter.OIDC, groups []string, name string) error {
	if len(groups) == 0 {
		return saltpeter.Errorf(saltpeter.CodeForbidden,
			"no group of %s may use this cluster: the provider sent nothing in the claim %s",
			name, settings.GroupsClaim).
			WithHint("let the provider add the groups to its ID tokens, or name the claim that has them: " +
				"oidc: {groups_claim: …} in saltpeter_config")
	}
	shown := strings.Join(groups[:min(len(groups), maxShownGroups)], ", ")
	if more := len(groups) - maxShownGroups; more > 0 {
		shown += fmt.Sprintf(" and %d more", more)
	}
	return saltpeter.Errorf(saltpeter.CodeForbidden, "no group of %s may use this cluster; the provider sent these: %s",
		name, plain.SingleLine(shown, maxShownText)).
		WithHint("an admin maps groups to roles with oidc: {roles: …} in saltpeter_config")
}

// userNameFromClaims derives the user's name from the OpenID claims. The result is valid as part of a token name.
func userNameFromClaims(claims map[string]any, claim string) string {
	for _, key := range []string{claim, "preferred_username", "email", "sub"} {
		text, _ := findClaim(claims, key).(string)
		name := strings.Map(func(r rune) rune {
			if saltpeter.CheckTokenName(string(r)) != nil {
				return '_'
			}
			return r
		}, text)
		if strings.Trim(name, "_") != "" {
			return name[:min(len(name), maxUserNameLen)]
		}
	}
	return "somebody"
}

// claimStrings returns the strings in a claim that is either a list or a single string.
func claimStrings(claim any) (list []string) {
	switch claim := claim.(type) {
	case string:
		return []string{claim}
	case []any:
		for _, item := range claim {
			if text, ok := item.(string); ok {
				list = append(list, text)
			}
		}
	}
	return list
}

// roleForGroups maps a user's OpenID groups to roles and returns the highest role, or 0 if there is none. For the
// operator role, jobGroupNames lists the job groups that the user may act on; nil means all.
func roleForGroups(roles map[string]string, groups []string) (role saltpeter.Role, jobGroupNames []string) {
	unrestricted := false
	for _, group := range slices.Sorted(maps.Keys(roles)) {
		// Keycloak prefixes group names with a slash.
		if group != "*" && !slices.Contains(groups, group) && !slices.Contains(groups, "/"+group) {
			continue
		}
		groupRole, granted, err := saltpeter.ParseRoleSpec(roles[group])
		switch {
		case err != nil || groupRole < role:
			continue
		case groupRole > role:
			role = groupRole
			jobGroupNames = nil
			unrestricted = false
		}
		unrestricted = unrestricted || len(granted) == 0
		if unrestricted {
			jobGroupNames = nil
			continue
		}
		jobGroupNames = append(jobGroupNames, granted...)
	}
	slices.Sort(jobGroupNames)
	return role, slices.Compact(jobGroupNames)
}
