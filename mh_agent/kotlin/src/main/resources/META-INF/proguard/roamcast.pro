# R8 applies these rules to every app that depends on the agent. The agent uses no reflection.

# An error's class stays readable in logs and crash reports.
-keepnames class * extends roamcast.agent.RoamcastException
