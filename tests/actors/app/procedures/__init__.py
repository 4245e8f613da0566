"""The procedures of the manual, with workflows in flight. The commands and the code come from its pages."""
