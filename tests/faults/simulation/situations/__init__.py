"""Named rare situations. They check nothing, but show whether the seeds reach the hard cases."""
