package api

// Self is a node as its own machine sees it.
type Self struct {
	Node
	// the user data that would be lost with the node, for people; nil from an older controller
	LocalData []string `json:"local_data"`
}
