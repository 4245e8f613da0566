"""Tests of the project as a whole: packaging, compatibility, documentation and tooling."""
