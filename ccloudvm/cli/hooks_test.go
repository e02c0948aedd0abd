package cli

import (
	"os"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

// TestDevelopmentVMHooks lets real hook managers and pnpm install, and commits on both sides.
func TestDevelopmentVMHooks(t *testing.T) {
	require.Slow(t)
	require.Command(t, "git")
	d := newDeveloper(t)
	d.generate(`git init -qb main app; cd app; git config user.name a; git config user.email checkout@example.com
echo node_modules > .gitignore; mkdir .husky; echo 'semver 1.2.3 > checked' > .husky/pre-commit
echo '{"packageManager": "pnpm@9.15.9", "scripts": {"prepare": "simple-git-hooks && husky"}, "simple-git-hooks": {"commit-msg": "semver 1.0.0"},
"devDependencies": {"husky": "9.1.7", "simple-git-hooks": "2.11.1", "semver": "7.6.3"}}' > package.json
git add .; git commit -qm first`)
	d.up("")
	d.onHost(`git commit --allow-empty -qm host; test ! -e checked`)
	d.prints("checkout@example.com 1.2.3", "run", "--", "sh", "-c", "git commit --allow-empty -qm guest; test -e .git/hooks/commit-msg && echo $(git log -1 --format=%ae; cat checked)")
	if config, err := os.ReadFile(d.dir + "/.git/config"); err != nil || strings.Contains(string(config), "hooksPath") {
		t.Errorf("the shared configuration: %v\n%s", err, config)
	}

	// pnpm recreates a node_modules that another store has filled.
	d.must("run", "--", "sh", "-c", "sed -i 's,^storeDir: .*,storeDir: /elsewhere,' node_modules/.modules.yaml; rm -r node_modules/.bin")
	d.up("")
	d.must("run", "--", "test", "-e", "node_modules/.bin/semver")
	d.must("suspend")
}
