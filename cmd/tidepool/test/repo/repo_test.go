// Package repo checks the repository as a whole: imports and the files for deployment. It links no server, so its tests build quickly.
package repo

// repoRoot is the top of the repository, relative to this package.
const repoRoot = "../../../../"
