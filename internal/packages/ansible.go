package packages

// AnsibleNeed is used by only one slow test, so no [Purpose] includes it.
func AnsibleNeed() Need {
	return Need{Name: "ansible-playbook", Why: "runs the Ansible example in tests"}.names("ansible-core", "ansible-core", "ansible-core")
}
