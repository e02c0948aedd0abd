package imagearchive

// A client builds images in its user's Docker Engine, which may also be a node's. These two
// markers tell the node that such an image belongs to a tenant, and is not provided by an operator.
const (
	// BuildLabel is part of the image, so it does not depend on which tags the image has or loses.
	// Its value is the name of the upload.
	BuildLabel = "ciao.build"
	// BuildRepository has a tag for the latest build of each upload. Earlier clients set no label.
	BuildRepository = "ciao-compose"
)
