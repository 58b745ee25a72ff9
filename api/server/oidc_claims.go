package server

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/units"
)

const (
	// maxUserNameLen limits the length of a user's name. It leaves room for the suffix that sessionTokenName adds.
	maxUserNameLen = model.MaxTokenName - 8
	// maxShownGroups limits how many of a user's groups an error message lists.
	maxShownGroups = 20
)

// mergeClaims calls decode to get additional OpenID claims, and adds them to the claims map. It does not overwrite
// existing claims. If decode fails, it adds nothing.
func mergeClaims(claims map[string]any, settings *model.OIDC, decode func(any) error) {
	extra := map[string]any{}
	if decode(&extra) != nil {
		return
	}

	// The groups and the name may be nested, as in realm_access.roles. The second loop would miss them if claims has
	// its own realm_access. So copy these two first, with the dotted path as the key.
	for _, wanted := range []string{settings.GroupsClaim, settings.NameClaim} {
		found := findClaim(extra, wanted)
		if found != nil && findClaim(claims, wanted) == nil {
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

	// Try each dot as the boundary between an outer claim and a path inside it.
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

// checkGroupsNotOmitted returns an error if the OpenID provider omitted the user's groups because there are too many,
// as Microsoft Entra ID does. name is the user's name, for the error message.
func checkGroupsNotOmitted(settings *model.OIDC, claims map[string]any, name string) error {
	// Entra ID marks the omission in one of two ways: it lists the claim in _claim_names, or it sets hasgroups.
	omittedClaims, _ := claims["_claim_names"].(map[string]any)
	hasGroupsFlag := settings.GroupsClaim == "groups" && fmt.Sprint(claims["hasgroups"]) == "true"
	markedAsOmitted := omittedClaims[settings.GroupsClaim] != nil || hasGroupsFlag
	if !markedAsOmitted || findClaim(claims, settings.GroupsClaim) != nil {
		return nil
	}
	return model.Errorf(model.CodeForbidden,
		"the provider sent no groups of %s: there are too many to list", name).
		WithHint("in Entra ID, either let the token hold only the groups assigned to the application,\n" +
			"or use app roles, with groups_claim: roles in saltpeter_config")
}

// groupsHaveNoRoleError returns the sign-on error for a user who has no role through any group. The message lists the
// groups that the OpenID provider sent, because the cause is often a group name that doesn't match the configuration.
func groupsHaveNoRoleError(settings *model.OIDC, groups []string, name string) error {
	if len(groups) == 0 {
		return model.Errorf(model.CodeForbidden,
			"no group of %s may use this cluster: the provider sent nothing in the claim %s",
			name, settings.GroupsClaim).
			WithHint("let the provider add the groups to its ID tokens, or name the claim that has them: " +
				"oidc: {groups_claim: …} in saltpeter_config")
	}

	shown := units.JoinNames(groups, len(groups), maxShownGroups)
	return model.Errorf(model.CodeForbidden, "no group of %s may use this cluster; the provider sent these: %s",
		name, plain.SingleLine(shown, maxShownText)).
		WithHint("an admin maps groups to roles with oidc: {roles: …} in saltpeter_config")
}

// userNameFromClaims derives a user name from OpenID claims. The claim argument says which claim to try first. The name
// is sanitized so that it can be used in a token name.
func userNameFromClaims(claims map[string]any, claim string) string {
	for _, key := range []string{claim, "preferred_username", "email", "sub"} {
		text, _ := findClaim(claims, key).(string)
		// Replace the characters that a token name may not contain.
		name := strings.Map(func(r rune) rune {
			if model.CheckTokenName(string(r)) != nil {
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

// claimStrings returns the strings in a claim that is a list or a single string. Of an object, such as Zitadel's roles,
// it returns the keys.
func claimStrings(claim any) (list []string) {
	switch claim := claim.(type) {
	case string:
		return []string{claim}
	case map[string]any:
		return slices.Sorted(maps.Keys(claim))
	case []any:
		for _, item := range claim {
			if text, ok := item.(string); ok {
				list = append(list, text)
			}
		}
	}
	return list
}

// roleForGroups returns the highest role that a user gets from their OpenID groups, or noRole. The roles argument maps
// each OpenID group to a role. The key "*" applies to every user.
//
// If the user may operate only certain groups of jobs, jobGroups lists those groups. Otherwise jobGroups is nil.
func roleForGroups(roles map[string]string, userGroups []string) (role model.Role, jobGroups []string) {
	unrestricted := false
	for _, group := range slices.Sorted(maps.Keys(roles)) {
		// Keycloak prefixes group names with a slash.
		isMember := group == "*" || slices.Contains(userGroups, group) || slices.Contains(userGroups, "/"+group)
		if !isMember {
			continue
		}
		groupRole, grantedJobGroups, err := model.ParseRoleSpec(roles[group])
		if err != nil || groupRole < role {
			continue
		}

		// A higher role replaces what was collected so far. Grants of the same role add up.
		if groupRole > role {
			role = groupRole
			jobGroups = nil
			unrestricted = false
		}
		if len(grantedJobGroups) == 0 {
			unrestricted = true
		}
		jobGroups = append(jobGroups, grantedJobGroups...)
	}

	if unrestricted {
		return role, nil
	}
	slices.Sort(jobGroups)
	return role, slices.Compact(jobGroups)
}
