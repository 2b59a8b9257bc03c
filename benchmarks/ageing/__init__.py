"""An exchange that has aged through the apply path of a node, and what its age costs."""
